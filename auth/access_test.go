package auth_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
)

// newStore returns a store with authentication enabled, the user root, and the given number of users.
// User number i is called u<i>, and has the role r<i>.
func newStore(t testing.TB, users int) *auth.Store {
	t.Helper()
	s, b := openStore(t, filepath.Join(t.TempDir(), "db"))
	t.Cleanup(func() { _ = b.Close() })
	must.OK(t, s.AddUser("root", nil, false), s.GrantRole("root", "root"), s.Enable())
	for i := range users {
		user, role := fmt.Sprint("u", i), fmt.Sprint("r", i)
		must.OK(t, s.AddUser(user, nil, false), s.AddRole(role), s.GrantRole(user, role))
	}
	return s
}

func readWrite(key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(key), RangeEnd: []byte(end)}
}

// FuzzPermission grants one permission, and compares whether it allows a request with the definition:
// the first key and the end of the request must be inside the permission.
func FuzzPermission(f *testing.F) {
	for _, x := range [][4]string{
		{"k", "", "k", ""}, {"k", "", "k", "\x00"}, {"k", "", "k", "k\x00"}, {"k", "", "k", "l"}, {"k", "", "k\x00", "\x00"},
		{"k", "\x00", "k", "\x00"}, {"k", "\x00", "j", "\x00"}, {"k", "l", "k", "l"}, {"k", "l", "k", "\x00"}, {"k", "l", "l", "k"},
		{"k", "l", "k", ""}, {"k", "l", "l", ""}, {"\x00", "\x00", "", "\x00"}, {"\x00", "", "\x00", "\x00"}, {"\xff", "\x00", "\xff\xff", ""},
	} {
		f.Add(x[0], x[1], x[2], x[3])
	}
	s := newStore(f, 1)
	c := auth.Caller{User: "u0", Revision: 1 << 60}
	f.Fuzz(func(t *testing.T, key, end, wantKey, wantEnd string) {
		if err := s.GrantPermission("r0", readWrite(key, end)); err != nil {
			if key != "" && (end == "" || end == "\x00" || end > key) {
				t.Fatalf("the permission for %q to %q was refused: %v", key, end, err)
			}
			return
		}
		defer func() { must.OK(t, s.RevokePermission("r0", []byte(key), []byte(end))) }()
		after, open := bound(key, end)
		wantAfter, wantOpen := bound(wantKey, wantEnd)
		if !wantOpen && wantAfter <= wantKey { // no keys
			wantAfter = wantKey + "\x00"
		}
		want := wantKey >= key && (open || !wantOpen && wantAfter <= after)
		for name, check := range map[string]func(auth.Caller, []byte, []byte) error{"read": s.Current().Read, "write": s.Current().Write} {
			if err := check(c, []byte(wantKey), []byte(wantEnd)); (err == nil) != want {
				t.Errorf("a permission for %q to %q: %s of %q to %q: %v, want allowed: %t", key, end, name, wantKey, wantEnd, err, want)
			}
		}
	})
}

// bound returns the first key after a range of the API. open is set if there is none.
func bound(key, end string) (after string, open bool) {
	switch end {
	case "":
		return key + "\x00", false
	case "\x00":
		return "", true
	}
	return end, false
}

// TestReadersDuringChanges checks permissions while they change. Each published state must give the
// answers of its own revision. It is most useful with the race detector.
func TestReadersDuringChanges(t *testing.T) {
	s := newStore(t, 2)
	must.OK(t, s.GrantPermission("r0", readWrite("always", "")))
	s.Publish()
	base := s.Published().Revision
	c := auth.Caller{User: "u0", Revision: base}
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				st := s.Published()
				granted := (st.Revision-base)%2 == 1 // see below
				for range 2 {
					if err := st.Read(c, []byte("sometimes"), nil); (err == nil) != granted {
						t.Errorf("revision %d: %v, want allowed: %t", st.Revision, err, granted)
						return
					}
					if err := st.Write(c, []byte("always"), nil); err != nil || len(st.Users()) != 3 || len(st.Roles()) != 2 {
						t.Errorf("revision %d: %v, users %q, roles %q", st.Revision, err, st.Users(), st.Roles())
						return
					}
				}
			}
		})
	}
	for range 500 {
		must.OK(t, s.GrantPermission("r0", readWrite("some", "somf")))
		s.Publish()
		must.OK(t, s.RevokePermission("r0", []byte("some"), []byte("somf")))
		s.Publish()
	}
	close(done)
	readers.Wait()
}

// BenchmarkWrite checks a put of a user among 1,000 users with 100 permissions each.
func BenchmarkWrite(b *testing.B) {
	s := newStore(b, 1000)
	for i := range 1000 {
		for k := range 100 {
			must.OK(b, s.GrantPermission(fmt.Sprint("r", i), readWrite(fmt.Sprintf("/tenants/%d/%d/", i, k), fmt.Sprintf("/tenants/%d/%d0", i, k))))
		}
	}
	st, c, key := s.Current(), auth.Caller{User: "u777", Revision: 1 << 60}, []byte("/tenants/777/42/some/key/of/usual/length")
	b.ReportAllocs()
	for b.Loop() {
		if err := st.Write(c, key, nil); err != nil {
			b.Fatal(err)
		}
	}
}

func TestRevokes(t *testing.T) {
	s := newStore(t, 2)
	readOnly := &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte("a")}
	for _, step := range []struct {
		name    string
		change  func() error
		revokes bool
	}{
		{"add a role", func() error { return s.AddRole("new") }, false},
		{"add a user", func() error { return s.AddUser("new", nil, false) }, false},
		{"grant a role", func() error { return s.GrantRole("u0", "new") }, false},
		{"grant a permission", func() error { return s.GrantPermission("r0", readWrite("b", "")) }, false},
		{"grant another one", func() error { return s.GrantPermission("r0", readWrite("a", "")) }, false},
		{"replace a permission", func() error { return s.GrantPermission("r0", readOnly) }, true},
		{"revoke a permission", func() error { return s.RevokePermission("r0", []byte("b"), nil) }, true},
		{"revoke a role", func() error { return s.RevokeRole("u0", "new") }, true},
		{"delete a role", func() error { return s.DeleteRole("r0") }, true},
		{"change a password", func() error { return s.SetPassword("u0", []byte("hash")) }, true},
		{"revoke credentials", func() error {
			must.OK(t, s.BeginGeneration("u0", "first"))
			s.Publish()
			return s.RevokeGeneration("u0", "")
		}, true},
		{"replace a user", func() error { return errors.Join(s.DeleteUser("new"), s.AddUser("new", nil, false)) }, true},
		{"delete a user", func() error { return s.DeleteUser("u1") }, true},
		{"disable", func() error { s.Disable(); return nil }, false},
		{"delete a user while disabled", func() error { return s.DeleteUser("u0") }, false},
		{"enable", s.Enable, true},
	} {
		s.Publish()
		must.OK(t, step.change())
		if got := s.Current().Revokes(s.Published()); got != step.revokes {
			t.Errorf("%s: revokes %t, want %t", step.name, got, step.revokes)
		}
	}
}
