package rebuild

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// emptyFile returns a data file that is never committed, so each auth.Open of it gives an empty store.
func emptyFile(t *testing.T) *backend.Backend {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{NoSync: true}))(t)
	t.Cleanup(func() { must.OK(t, b.Close()) })
	return b
}

// withGenerations returns users with the given generations of their credentials.
func withGenerations(t *testing.T, generations map[string]string) *auth.State {
	store := must.Get(auth.Open(emptyFile(t)))(t)
	for user, generation := range generations {
		must.OK(t, store.AddUser(user, nil, true), store.BeginGeneration(user, generation))
	}
	return store.Current()
}

func permit(kind authpb.Permission_Type, key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}
}

var (
	modelUsers = []string{auth.Root, "ann", "bob"}
	modelRoles = []string{auth.Root, "r1", "r2"}
	// modelKeys has each bound of a range, and a key between each two of them.
	modelKeys = []string{"\x00", "\x01", "a", "a\x00", "aa", "b", "b\x00", "bb", "c", "cc"}
)

// changeRandomly makes one change, which the store may reject.
func changeRandomly(r *rand.Rand, s *auth.Store) {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	user, role, unique := pick(modelUsers...), pick(modelRoles...), fmt.Sprint(r.Uint64())
	p := permit(authpb.Permission_Type(r.IntN(3)), pick("\x00", "a", "b"), pick("", "\x00", "a\x00", "b", "c"))
	grant := func() error { return s.GrantPermission(role, p) }
	revoke := func() error {
		if all, _ := s.Current().Permissions(role); len(all) > 0 {
			p = all[r.IntN(len(all))]
		}
		return s.RevokePermission(role, p.Key, p.RangeEnd)
	}
	addUser := func() error { return s.AddUser(user, []byte(unique), r.IntN(4) == 0) }
	addRole := func() error { return s.AddRole(role) }
	grantRole := func() error { return s.GrantRole(user, role) }
	changes := []func() error{
		grant, grant, grant, revoke, revoke, addUser, addUser, addRole, addRole, addRole, s.Enable, s.Enable, s.Enable,
		grantRole, grantRole, grantRole, grantRole,
		func() error { s.Disable(); return nil },
		func() error { return s.DeleteUser(user) },
		func() error { return s.DeleteRole(role) },
		func() error { return s.RevokeRole(user, role) },
		func() error { return s.SetPassword(user, []byte(unique)) },
		func() error { return s.BeginGeneration(user, unique) },
		func() error { return s.RevokeGeneration(user, "") },
		func() error { return s.SetMaxLeases(user, r.Int64N(3)) },
	}
	_ = changes[r.IntN(len(changes))]()
}

// allows asks the checks that a member makes. The user "" has no login.
func allows(st *auth.State, user, key, action string) bool {
	c := auth.Caller{User: user, Revision: st.Revision}
	switch action {
	case "read":
		return st.Read(c, []byte(key), nil) == nil
	case "write":
		return st.Write(c, []byte(key), nil) == nil
	}
	return st.Admin(c) == nil
}

// takeAway does to a store what the first step of a right does.
func takeAway(t *testing.T, s *auth.Store, right Right, newer *auth.State) {
	switch right.Kind {
	case AuthenticationOff:
		// Root may exist already.
		_ = s.AddUser(auth.Root, nil, true)
		must.OK(t, s.GrantRole(auth.Root, auth.Root), s.Enable())
	case DeletedUser:
		must.OK(t, s.DeleteUser(right.User))
	case OldPassword:
		must.OK(t, s.SetPassword(right.User, newer.User(right.User).Hash))
	case RevokedCredentials:
		must.OK(t, s.RevokeGeneration(right.User, ""))
	case RevokedRole:
		must.OK(t, s.RevokeRole(right.User, right.Role))
	case DeletedRole:
		must.OK(t, s.DeleteRole(right.Role))
	case RevokedPermission:
		must.OK(t, s.RevokePermission(right.Role, right.Permission.Key, right.Permission.RangeEnd))
	case LeaseLimit:
		must.OK(t, s.SetMaxLeases(right.User, newer.MaxLeases(right.User)))
	}
}

func differences(chosen, newer *auth.State) (r Rights) {
	r.compare(chosen, newer)
	r.tidy()
	return r
}

// After the steps of all items, nothing is allowed that the newer state forbids.
func TestRightsCoverWhatTheNewerStateForbids(t *testing.T) {
	testenv.SkipLong(t)
	file := emptyFile(t)
	seen := map[RightKind]bool{}
	for seed := range uint64(2000) {
		history := func(changes int) *auth.Store {
			r, s := rand.New(rand.NewPCG(seed, 0)), must.Get(auth.Open(file))(t)
			for range changes {
				changeRandomly(r, s)
			}
			return s
		}
		early := 10 + int(seed%70)
		restored, newer := history(early), history(early+1+int(seed%31)).Current()
		if same := differences(restored.Current(), history(early).Current()); len(same.Regained)+len(same.FailingLogins) > 0 {
			t.Fatalf("seed %d: equal states have %+v", seed, same)
		}
		chosen := restored.Current()
		for _, right := range differences(chosen, newer).Regained {
			seen[right.Kind] = true
			takeAway(t, restored, right, newer)
		}
		fixed := restored.Current()
		for _, user := range append([]string{""}, modelUsers...) {
			for _, key := range modelKeys {
				for _, action := range []string{"read", "write", "administer"} {
					if allows(fixed, user, key, action) && !allows(newer, user, key, action) {
						t.Fatalf("seed %d: no item keeps %q from this: %s %q", seed, user, action, key)
					}
				}
			}
			u, n := fixed.User(user), newer.User(user)
			if u == nil || chosen.User(user) == nil || !newer.Enabled {
				continue
			}
			oldPassword := !u.NoPassword && len(u.Hash) > 0 && !n.NoPassword && string(u.Hash) != string(n.Hash)
			looser := n.MaxLeases != 0 && (u.MaxLeases == 0 || u.MaxLeases > n.MaxLeases)
			if oldPassword || looser || u.Generation != "" && u.Generation != n.Generation {
				t.Fatalf("seed %d: the user stays %+v, and the newer one is %+v", seed, u, n)
			}
		}
	}
	if len(seen) != len(rightKinds) {
		t.Errorf("only these kinds have occurred: %v", seen)
	}
}

func TestPermissionsAreComparedByMeaning(t *testing.T) {
	const read, write, both = authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE
	type list = []*authpb.Permission
	file := emptyFile(t)
	stateWith := func(permissions list) *auth.State {
		s := must.Get(auth.Open(file))(t)
		must.OK(t, s.AddRole("r"))
		for _, p := range permissions {
			must.OK(t, s.GrantPermission("r", p))
		}
		return s.Current()
	}
	for name, c := range map[string]struct {
		was, is list
		want    string
	}{
		"split":           {list{permit(both, "a", "c")}, list{permit(both, "a", "b"), permit(both, "b", "c")}, ""},
		"key as range":    {list{permit(read, "a", "a\x00")}, list{permit(read, "a", "")}, ""},
		"split by action": {list{permit(both, "a", "")}, list{permit(read, "a", "b"), permit(write, "a", "\x00")}, ""},
		"narrowed": {list{permit(both, "/a/", "/a0")}, list{permit(both, "/a/b", "")},
			"The role r may read and write the prefix /a/; coordd role revoke-permission --prefix r /a/; " +
				"coordd role grant-permission r readwrite /a/b"},
		"read-only": {list{permit(both, "a", "c")}, list{permit(read, "a", "c")},
			"The role r may write the keys from a to c; coordd role revoke-permission r a c; " +
				"coordd role grant-permission r read a c"},
		"all keys": {list{permit(read, "\x00", "\x00")}, nil,
			"The role r may read all keys; coordd role revoke-permission --from-key r ''"},
		"quoted": {list{permit(write, "-$(x)\n", "")}, nil,
			`The role r may write the key "-$(x)\n"; coordd role revoke-permission -- r $'-$(x)\012'`},
		"cannot be typed": {list{permit(read, "a\x00", "")}, nil,
			`The role r may read the key "a\x00"; coordd role delete r`},
	} {
		var got []string
		for _, right := range differences(stateWith(c.was), stateWith(c.is)).Regained {
			got = append(append(got, right.Text), right.Steps...)
		}
		if text := strings.Join(got, "; "); text != c.want {
			t.Errorf("%s: got %s", name, text)
		}
	}
}

func TestSourcesThatShowRights(t *testing.T) {
	store := must.Get(auth.Open(emptyFile(t)))(t)
	has := func() func(*Source) {
		state := store.Current()
		return func(s *Source) { s.access = state }
	}
	must.OK(t, store.AddUser("bob", nil, true))
	bob := has()
	must.OK(t, store.DeleteUser("bob"))
	nobody := has()
	must.OK(t, store.AddUser(auth.Root, nil, true), store.GrantRole(auth.Root, auth.Root), store.Enable())
	protected := has()
	running := func(s *Source) { s.Running = true }
	rebuilt := func(s *Source) { s.record.Predecessor = &peerpb.Predecessor{Origin: oldOrigin} }
	file := func(s *Source) { s.applied = s.Index }

	snapshot := backup(Snapshot, "11", bob, file)
	for name, c := range map[string]struct {
		own, other, chosen *Source
		want               string
	}{
		"newer":           {own: dir(1, "111", nobody), want: "deleted-user"},
		"two newer":       {own: dir(1, "111", nobody), other: dir(2, "111", nobody), want: "deleted-user"},
		"damaged rows":    {own: dir(1, "111", nobody, damaged), want: "deleted-user"},
		"successor":       {own: dir(1, "1", nobody, foreign, rebuilt), want: "deleted-user"},
		"equal rights":    {own: dir(1, "111", bob)},
		"granted again":   {own: dir(1, "111", nobody), other: dir(2, "1111", bob)},
		"older":           {own: dir(1, "1", protected)},
		"another cluster": {own: dir(1, ""), other: dir(2, "111", protected, foreign)},
		"predecessor":     {own: dir(1, "111", protected), chosen: dir(2, "1", bob, foreign, rebuilt)},
		"replaces another cluster": {own: dir(1, "111", protected, foreign),
			want: "authentication-off; the directory m1, which belongs to another cluster"},
		"new login":     {own: dir(1, "111", bob), chosen: dir(2, "1", nobody), want: "bob"},
		"running":       {own: dir(1, "111", running), want: "the directory m1, which is in use"},
		"damaged WAL":   {own: dir(1, "1", nobody, unreadable), want: "the unreadable part of the directory m1"},
		"newer archive": {own: dir(1, ""), other: backup(Archive, "111"), want: "the later entries of the archive archive"},
		"covered one":   {own: dir(1, "111", bob), other: backup(Archive, "111")},
		"not replayed":  {own: dir(1, "111", bob), chosen: backup(Archive, "11"), want: "after the replay"},
		"newest":        {own: dir(1, "1", bob), chosen: backup(Archive, "11")},
	} {
		if c.chosen == nil {
			c.chosen = snapshot
		}
		sources := slices.DeleteFunc([]*Source{c.own, c.other, c.chosen}, func(s *Source) bool { return s == nil })
		r := (&facts{own: c.own, sources: sources}).rights(c.chosen, c.chosen)
		var got []string
		for _, right := range r.Regained {
			got = append(got, string(right.Kind))
		}
		if r.AfterReplay {
			got = append(got, "after the replay")
		}
		if text := strings.Join(slices.Concat(got, r.FailingLogins, r.NotCompared), "; "); text != c.want {
			t.Errorf("%s: got %q", name, text)
		}
	}
}

// Only the replay of an archive shows its users.
func TestNewRightsNeedConfirmation(t *testing.T) {
	own, chosen, built := dir(1, "111"), backup(Archive, "11"), backup(Archive, "11")
	own.access = withGenerations(t, nil)
	built.access = withGenerations(t, map[string]string{"bob": ""})
	r := new(rebuilding)
	r.own, r.explicit, r.sources = own, chosen, []*Source{own, chosen}
	if r.describe(chosen, chosen); !r.plan.Rights.AfterReplay {
		t.Errorf("the first plan has %+v", r.plan.Rights)
	}
	declined := errors.New("declined")
	r.Confirm = func(*Plan) error { return declined }
	if err := r.reconsider(t.Context(), chosen, built); !errors.Is(err, declined) || len(r.plan.Rights.Regained) != 1 {
		t.Errorf("got %v with %+v", err, r.plan.Rights)
	}
}

func TestManyRightsFitAReceipt(t *testing.T) {
	all := Rights{Regained: slices.Repeat([]Right{{Text: strings.Repeat("x", 1<<20)}}, 17)}
	var done receipt
	done.Plan.Rights = all.abridged()
	must.Get(vfs.EncodeState(done))(t)
	if r := done.Plan.Rights; len(r.Regained) == 0 || len(r.Regained)+r.Omitted != len(all.Regained) {
		t.Errorf("got %d rights, and %d are omitted", len(r.Regained), r.Omitted)
	}
}
