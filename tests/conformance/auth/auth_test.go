// Package auth tests users, roles, tokens, permissions and TLS.
package auth

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

func TestMain(m *testing.M) { target.Main(m) }

const (
	userEmpty  = "etcdserver: user name is empty"
	denied     = "etcdserver: permission denied"
	badToken   = "etcdserver: invalid auth token"
	invalidMgt = "etcdserver: invalid auth management"
	authFailed = "etcdserver: authentication failed, invalid user ID or password"
	oldRev     = "etcdserver: revision of auth store is old"
)

func ctx(t testing.TB) context.Context { return target.Ctx(t, 10*time.Second) }

// one starts a member whose password hashing is cheap.
func one(t testing.TB, flags ...string) (*target.Member, target.API) {
	t.Helper()
	m := target.Single(t, append([]string{"--bcrypt-cost", "4"}, flags...)...)
	return m, m.API()
}

// perm is one grant: permission type, key and range end.
type perm struct {
	kind     authpb.Permission_Type
	key, end string
}

const (
	read  = authpb.Permission_READ
	write = authpb.Permission_WRITE
	both  = authpb.Permission_READWRITE
)

// addUser makes a user and a role of the same name that holds the grants.
func addUser(t testing.TB, c context.Context, a target.API, name, password string, grants ...perm) {
	t.Helper()
	_, err := a.UserAdd(c, &pb.AuthUserAddRequest{Name: name, Password: password})
	target.Must(t, err)
	_, err = a.RoleAdd(c, &pb.AuthRoleAddRequest{Name: name})
	target.Must(t, err)
	for _, g := range grants {
		grant(t, c, a, name, g)
	}
	_, err = a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: name, Role: name})
	target.Must(t, err)
}

func grant(t testing.TB, c context.Context, a target.API, role string, g perm) {
	t.Helper()
	_, err := a.RoleGrantPermission(c, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{
		PermType: g.kind, Key: []byte(g.key), RangeEnd: []byte(g.end),
	}})
	target.Must(t, err)
}

// addRoot makes root with password "rootpw".
func addRoot(t testing.TB, a target.API) {
	t.Helper()
	_, err := a.UserAdd(ctx(t), &pb.AuthUserAddRequest{Name: "root", Password: "rootpw"})
	target.Must(t, err)
	_, err = a.UserGrantRole(ctx(t), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	target.Must(t, err)
}

// enable turns authentication on and returns a root context.
func enable(t testing.TB, a target.API) context.Context {
	t.Helper()
	addRoot(t, a)
	_, err := a.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	target.Must(t, err)
	return as(t, a, "root", "rootpw")
}

// login returns a token.
func login(t testing.TB, a target.API, name, password string) string {
	t.Helper()
	r, err := a.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: name, Password: password})
	if err != nil {
		t.Fatalf("login of %s: %v", name, err)
	}
	return r.Token
}

// as returns a context that acts as the user for the length of a test.
func as(t testing.TB, a target.API, name, password string) context.Context {
	t.Helper()
	return target.WithToken(target.Ctx(t, time.Minute), login(t, a, name, password))
}

func get(c context.Context, a target.API, key, end string) error {
	_, err := a.Range(c, &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
	return err
}

func put(c context.Context, a target.API, key string) error {
	_, err := a.Put(c, &pb.PutRequest{Key: []byte(key), Value: []byte("v")})
	return err
}

// Authentication can be enabled only with a root user that has the root role, and while it is on
// root cannot be deleted or lose its role.
func TestEnableAndDisableRules(t *testing.T) {
	_, a := one(t)
	c := ctx(t)
	_, err := a.Authenticate(c, &pb.AuthenticateRequest{Name: "root", Password: "rootpw"})
	target.WantStatus(t, "login while off", err, codes.FailedPrecondition, "etcdserver: authentication is not enabled")
	_, err = a.AuthEnable(c, &pb.AuthEnableRequest{})
	target.WantStatus(t, "enable without root", err, codes.FailedPrecondition, "etcdserver: root user does not exist")
	_, err = a.UserAdd(c, &pb.AuthUserAddRequest{Name: "root", Password: "rootpw"})
	target.Must(t, err)
	_, err = a.AuthEnable(c, &pb.AuthEnableRequest{})
	target.WantStatus(t, "enable without root's role", err, codes.FailedPrecondition, "etcdserver: root user does not have root role")
	_, err = a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	target.Must(t, err)
	if st, err := a.AuthStatus(c, &pb.AuthStatusRequest{}); err != nil || st.Enabled {
		t.Fatalf("status before: %v %v", st, err)
	}
	_, err = a.AuthEnable(c, &pb.AuthEnableRequest{})
	target.Must(t, err)
	if st, err := a.AuthStatus(c, &pb.AuthStatusRequest{}); err != nil || !st.Enabled {
		t.Fatalf("status after, without credentials: %v %v", st, err)
	}

	_, err = a.Authenticate(c, &pb.AuthenticateRequest{Name: "root", Password: "wrong"})
	target.WantStatus(t, "wrong password", err, codes.InvalidArgument, authFailed)
	_, err = a.Authenticate(c, &pb.AuthenticateRequest{Name: "nobody", Password: "rootpw"})
	target.WantStatus(t, "unknown user", err, codes.InvalidArgument, authFailed)

	root := as(t, a, "root", "rootpw")
	_, err = a.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "root"})
	target.Must(t, err)
	_, err = a.AuthEnable(root, &pb.AuthEnableRequest{})
	target.Must(t, err)
	_, err = a.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "root"})
	target.WantStatus(t, "delete user root", err, codes.InvalidArgument, invalidMgt)
	_, err = a.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
	target.WantStatus(t, "revoke root from root", err, codes.InvalidArgument, invalidMgt)
	_, err = a.RoleDelete(root, &pb.AuthRoleDeleteRequest{Role: "root"})
	target.WantStatus(t, "delete role root", err, codes.InvalidArgument, invalidMgt)

	_, err = a.AuthDisable(root, &pb.AuthDisableRequest{})
	target.Must(t, err)
	if err := get(c, a, "k", ""); err != nil {
		t.Errorf("read after disable: %v", err)
	}
	_, err = a.AuthDisable(c, &pb.AuthDisableRequest{})
	target.Must(t, err)
	_, err = a.UserDelete(c, &pb.AuthUserDeleteRequest{Name: "root"})
	target.Must(t, err)
}

// Each wrong user or role request is answered with its own code and text.
func TestUserAndRoleErrors(t *testing.T) {
	_, a := one(t)
	c := ctx(t)
	addUser(t, c, a, "u", "pw", perm{read, "k", ""})
	rg := func(name string, p *authpb.Permission) error {
		_, err := a.RoleGrantPermission(c, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: p})
		return err
	}
	for _, x := range []struct {
		what string
		call func() error
		code codes.Code
		text string
	}{
		{"user without name", func() error { _, e := a.UserAdd(c, &pb.AuthUserAddRequest{Password: "x"}); return e }, codes.InvalidArgument, userEmpty},
		{"user twice", func() error { _, e := a.UserAdd(c, &pb.AuthUserAddRequest{Name: "u", Password: "x"}); return e }, codes.FailedPrecondition, "etcdserver: user name already exists"},
		{"delete unknown user", func() error { _, e := a.UserDelete(c, &pb.AuthUserDeleteRequest{Name: "x"}); return e }, codes.FailedPrecondition, "etcdserver: user name not found"},
		{"get unknown user", func() error { _, e := a.UserGet(c, &pb.AuthUserGetRequest{Name: "x"}); return e }, codes.FailedPrecondition, "etcdserver: user name not found"},
		{"password of unknown user", func() error {
			_, e := a.UserChangePassword(c, &pb.AuthUserChangePasswordRequest{Name: "x", Password: "y"})
			return e
		}, codes.FailedPrecondition, "etcdserver: user name not found"},
		{"grant to unknown user", func() error {
			_, e := a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "x", Role: "u"})
			return e
		}, codes.FailedPrecondition, "etcdserver: user name not found"},
		{"grant of unknown role", func() error {
			_, e := a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "u", Role: "x"})
			return e
		}, codes.FailedPrecondition, "etcdserver: role name not found"},
		{"revoke of role not held", func() error {
			_, e := a.UserRevokeRole(c, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "x"})
			return e
		}, codes.FailedPrecondition, "etcdserver: role is not granted to the user"},
		{"role without name", func() error { _, e := a.RoleAdd(c, &pb.AuthRoleAddRequest{}); return e }, codes.InvalidArgument, "etcdserver: role name is empty"},
		{"role twice", func() error { _, e := a.RoleAdd(c, &pb.AuthRoleAddRequest{Name: "u"}); return e }, codes.FailedPrecondition, "etcdserver: role name already exists"},
		{"get unknown role", func() error { _, e := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "x"}); return e }, codes.FailedPrecondition, "etcdserver: role name not found"},
		{"delete unknown role", func() error { _, e := a.RoleDelete(c, &pb.AuthRoleDeleteRequest{Role: "x"}); return e }, codes.FailedPrecondition, "etcdserver: role name not found"},
		{"permission to unknown role", func() error { return rg("x", &authpb.Permission{Key: []byte("k")}) }, codes.FailedPrecondition, "etcdserver: role name not found"},
		{"no permission given", func() error { return rg("u", nil) }, codes.InvalidArgument, "etcdserver: permission not given"},
		{"permission without key", func() error { return rg("u", &authpb.Permission{}) }, codes.InvalidArgument, invalidMgt},
		{"permission with reversed interval", func() error { return rg("u", &authpb.Permission{Key: []byte("k"), RangeEnd: []byte("a")}) }, codes.InvalidArgument, invalidMgt},
		{"revoke permission not granted", func() error {
			_, e := a.RoleRevokePermission(c, &pb.AuthRoleRevokePermissionRequest{Role: "u", Key: []byte("k"), RangeEnd: []byte("l")})
			return e
		}, codes.FailedPrecondition, "etcdserver: permission is not granted to the role"},
		{"password too long to hash", func() error {
			_, e := a.UserAdd(c, &pb.AuthUserAddRequest{Name: "long", Password: strings.Repeat("p", 73)})
			return e
		}, codes.Unknown, "bcrypt: password length exceeds 72 bytes"},
	} {
		target.WantStatus(t, x.what, x.call(), x.code, x.text)
	}
}

// Users, roles and permissions are listed in order, a second grant of an interval replaces its
// type, and a deleted role leaves its users.
func TestListsAndGrants(t *testing.T) {
	_, a := one(t)
	c := ctx(t)
	for _, n := range []string{"zoe", "adam", "mia"} {
		addUser(t, c, a, n, "pw")
	}
	ul, err := a.UserList(c, &pb.AuthUserListRequest{})
	if err != nil || !slices.Equal(ul.Users, []string{"adam", "mia", "zoe"}) {
		t.Errorf("users: %v %v", ul, err)
	}
	rl, err := a.RoleList(c, &pb.AuthRoleListRequest{})
	if err != nil || !slices.Equal(rl.Roles, []string{"adam", "mia", "zoe"}) {
		t.Errorf("roles: %v %v", rl, err)
	}
	grant(t, c, a, "mia", perm{write, "m", "n"})
	grant(t, c, a, "mia", perm{read, "a", ""})
	grant(t, c, a, "mia", perm{read, "m", ""})
	grant(t, c, a, "mia", perm{both, "m", "n"})
	rg, err := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "mia"})
	target.Must(t, err)
	var got []perm
	for _, p := range rg.Perm {
		got = append(got, perm{p.PermType, string(p.Key), string(p.RangeEnd)})
	}
	slices.SortStableFunc(got, func(x, y perm) int { // the order is by key; of one key it is free
		if x.key == y.key {
			return strings.Compare(x.end, y.end)
		}
		return 0
	})
	if want := []perm{{read, "a", ""}, {read, "m", ""}, {both, "m", "n"}}; !slices.Equal(got, want) {
		t.Errorf("permissions %v, want %v", got, want)
	}
	_, err = a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "zoe", Role: "mia"})
	target.Must(t, err)
	_, err = a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "zoe", Role: "adam"})
	target.Must(t, err)
	ug, err := a.UserGet(c, &pb.AuthUserGetRequest{Name: "zoe"})
	if err != nil || !slices.Equal(ug.Roles, []string{"adam", "mia", "zoe"}) {
		t.Errorf("zoe's roles: %v %v", ug, err)
	}
	_, err = a.RoleDelete(c, &pb.AuthRoleDeleteRequest{Role: "mia"})
	target.Must(t, err)
	ug, err = a.UserGet(c, &pb.AuthUserGetRequest{Name: "zoe"})
	if err != nil || !slices.Equal(ug.Roles, []string{"adam", "zoe"}) {
		t.Errorf("zoe's roles after the deletion: %v %v", ug, err)
	}
	_, err = a.RoleRevokePermission(c, &pb.AuthRoleRevokePermissionRequest{Role: "zoe", Key: []byte("m"), RangeEnd: []byte("n")})
	target.WantStatus(t, "another role's permission", err, codes.FailedPrecondition, "etcdserver: permission is not granted to the role")
}

// A stored role named root is shown as full rights over every key, whatever it was granted.
func TestRootRoleShowsFullRights(t *testing.T) {
	_, a := one(t)
	_, err := a.RoleGet(ctx(t), &pb.AuthRoleGetRequest{Role: "root"})
	target.WantStatus(t, "root role never added", err, codes.FailedPrecondition, "etcdserver: role name not found")
	_, err = a.RoleAdd(ctx(t), &pb.AuthRoleAddRequest{Name: "root"})
	target.Must(t, err)
	r, err := a.RoleGet(ctx(t), &pb.AuthRoleGetRequest{Role: "root"})
	if err != nil || len(r.Perm) != 1 || r.Perm[0].PermType != both || string(r.Perm[0].Key) != "" || string(r.Perm[0].RangeEnd) != "\x00" {
		t.Errorf("%v %v", r, err)
	}
}

// The auth revision counts real changes of users and roles, not logins, enabling or a role granted
// twice.
func TestAuthRevisionCountsChanges(t *testing.T) {
	_, a := one(t)
	rev := func() uint64 {
		t.Helper()
		st, err := a.AuthStatus(ctx(t), &pb.AuthStatusRequest{})
		target.Must(t, err)
		return st.AuthRevision
	}
	if r := rev(); r != 1 {
		t.Errorf("first revision %d, want 1", r)
	}
	addUser(t, ctx(t), a, "u", "pw", perm{read, "a", ""}) // user, role, permission, grant
	if r := rev(); r != 5 {
		t.Errorf("after four changes %d, want 5", r)
	}
	_, err := a.UserGrantRole(ctx(t), &pb.AuthUserGrantRoleRequest{User: "u", Role: "u"})
	target.Must(t, err)
	if r := rev(); r != 5 {
		t.Errorf("after a grant that changes nothing %d, want 5", r)
	}
	root := enable(t, a)
	as(t, a, "u", "pw")
	if r := rev(); r != 7 {
		t.Errorf("after root, its grant, enabling and logins %d, want 7", r)
	}
	_, err = a.AuthDisable(root, &pb.AuthDisableRequest{})
	target.Must(t, err)
	if r := rev(); r != 8 {
		t.Errorf("after disabling %d, want 8", r)
	}
}

// Calls that manage the cluster need the root role; without credentials they say that the user name
// is empty.
func TestCallsThatNeedRoot(t *testing.T) {
	m, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{both, "\x00", "\x00"})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	snapshot := func(c context.Context) error {
		s, err := a.Snapshot(c, &pb.SnapshotRequest{})
		if err == nil {
			_, err = s.Recv()
		}
		return err
	}
	calls := map[string]func(context.Context) error{
		"Compact":      func(c context.Context) error { _, e := a.Compact(c, &pb.CompactionRequest{Revision: 1}); return e },
		"AuthEnable":   func(c context.Context) error { _, e := a.AuthEnable(c, &pb.AuthEnableRequest{}); return e },
		"AuthDisable":  func(c context.Context) error { _, e := a.AuthDisable(c, &pb.AuthDisableRequest{}); return e },
		"UserAdd":      func(c context.Context) error { _, e := a.UserAdd(c, &pb.AuthUserAddRequest{Name: "n"}); return e },
		"UserDelete":   func(c context.Context) error { _, e := a.UserDelete(c, &pb.AuthUserDeleteRequest{Name: "n"}); return e },
		"UserGetOther": func(c context.Context) error { _, e := a.UserGet(c, &pb.AuthUserGetRequest{Name: "root"}); return e },
		"UserList":     func(c context.Context) error { _, e := a.UserList(c, &pb.AuthUserListRequest{}); return e },
		"UserGrantRole": func(c context.Context) error {
			_, e := a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"})
			return e
		},
		"UserRevokeRole": func(c context.Context) error {
			_, e := a.UserRevokeRole(c, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "u"})
			return e
		},
		"UserChangePassword": func(c context.Context) error {
			_, e := a.UserChangePassword(c, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "p2"})
			return e
		},
		"RoleAdd":      func(c context.Context) error { _, e := a.RoleAdd(c, &pb.AuthRoleAddRequest{Name: "r"}); return e },
		"RoleDelete":   func(c context.Context) error { _, e := a.RoleDelete(c, &pb.AuthRoleDeleteRequest{Role: "u"}); return e },
		"RoleList":     func(c context.Context) error { _, e := a.RoleList(c, &pb.AuthRoleListRequest{}); return e },
		"RoleGetOther": func(c context.Context) error { _, e := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "root"}); return e },
		"RoleGrantPermission": func(c context.Context) error {
			_, e := a.RoleGrantPermission(c, &pb.AuthRoleGrantPermissionRequest{Name: "u", Perm: &authpb.Permission{Key: []byte("k")}})
			return e
		},
		"RoleRevokePermission": func(c context.Context) error {
			_, e := a.RoleRevokePermission(c, &pb.AuthRoleRevokePermissionRequest{Role: "u", Key: []byte("\x00"), RangeEnd: []byte("\x00")})
			return e
		},
		"AlarmActivate": func(c context.Context) error {
			_, e := a.Alarm(c, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
			return e
		},
		"AlarmDeactivate": func(c context.Context) error {
			_, e := a.Alarm(c, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
			return e
		},
		"Defragment": func(c context.Context) error { _, e := a.Defragment(c, &pb.DefragmentRequest{}); return e },
		"Hash":       func(c context.Context) error { _, e := a.Hash(c, &pb.HashRequest{}); return e },
		"HashKV":     func(c context.Context) error { _, e := a.HashKV(c, &pb.HashKVRequest{}); return e },
		"Snapshot":   snapshot,
		"MoveLeader": func(c context.Context) error { _, e := a.MoveLeader(c, &pb.MoveLeaderRequest{TargetID: 1}); return e },
		"Downgrade":  func(c context.Context) error { _, e := a.Downgrade(c, &pb.DowngradeRequest{Version: "3.6"}); return e },
		"MemberAdd": func(c context.Context) error {
			_, e := a.MemberAdd(c, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}})
			return e
		},
		"MemberRemove": func(c context.Context) error { _, e := a.MemberRemove(c, &pb.MemberRemoveRequest{ID: 1}); return e },
		"MemberUpdate": func(c context.Context) error {
			_, e := a.MemberUpdate(c, &pb.MemberUpdateRequest{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}})
			return e
		},
		"MemberPromote": func(c context.Context) error { _, e := a.MemberPromote(c, &pb.MemberPromoteRequest{ID: 1}); return e },
	}
	for name, call := range calls {
		target.WantStatus(t, name+" as a user", call(u), codes.PermissionDenied, denied)
		target.WantStatus(t, name+" without credentials", call(ctx(t)), codes.InvalidArgument, userEmpty)
	}
	if _, err := a.HashKV(root, &pb.HashKVRequest{}); err != nil {
		t.Errorf("root: %v", err)
	}
	if !m.Alive() {
		t.Error("the member died")
	}
}

// Calls that describe the caller and the cluster need any user; the status of authentication needs
// none.
func TestCallsThatNeedAnyUser(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw")
	enable(t, a)
	u := as(t, a, "u", "pw")
	for name, call := range map[string]func(context.Context) error{
		"Status":     func(c context.Context) error { _, e := a.Status(c, &pb.StatusRequest{}); return e },
		"AlarmGet":   func(c context.Context) error { _, e := a.Alarm(c, &pb.AlarmRequest{}); return e },
		"MemberList": func(c context.Context) error { _, e := a.MemberList(c, &pb.MemberListRequest{}); return e },
		"LeaseGrant": func(c context.Context) error { _, e := a.LeaseGrant(c, &pb.LeaseGrantRequest{TTL: 60}); return e },
		"UserGet":    func(c context.Context) error { _, e := a.UserGet(c, &pb.AuthUserGetRequest{Name: "u"}); return e },
		"RoleGet":    func(c context.Context) error { _, e := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "u"}); return e },
	} {
		if err := call(u); err != nil {
			t.Errorf("%s as a user: %v", name, err)
		}
		target.WantStatus(t, name+" without credentials", call(ctx(t)), codes.InvalidArgument, userEmpty)
	}
	if _, err := a.AuthStatus(ctx(t), &pb.AuthStatusRequest{}); err != nil {
		t.Errorf("AuthStatus without credentials: %v", err)
	}
}

// A request is allowed exactly when its whole interval lies in the union of the user's grants of
// that kind.
func TestKeyPermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw",
		perm{read, "key", ""}, perm{write, "wkey", ""},
		perm{both, "dir/", "dir0"},
		perm{read, "m", "p"}, perm{read, "p", "r"}, // two grants that touch
		perm{write, "x", "\x00"}) // from-key
	enable(t, a)
	u := as(t, a, "u", "pw")
	del := func(c context.Context, key, end string) error {
		_, err := a.DeleteRange(c, &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
		return err
	}
	for _, x := range []struct {
		op, key, end string
		ok           bool
	}{
		{"get", "key", "", true}, {"get", "key1", "", false}, {"get", "ke", "", false}, {"get", "key", "kez", false},
		{"get", "key", "\x00", false}, {"get", "wkey", "", false}, {"put", "key", "", false}, {"put", "wkey", "", true},
		{"del", "wkey", "", true}, {"del", "key", "", false},
		{"get", "dir/", "dir0", true}, {"get", "dir/a", "", true}, {"put", "dir/a", "", true}, {"get", "dir", "", false},
		{"put", "dir0", "", false}, {"get", "dir/", "dir1", false}, {"get", "dir/a", "dir/b", true}, {"del", "dir/", "dir0", true},
		{"get", "m", "r", true}, {"get", "n", "q", true}, {"get", "m", "s", false}, {"get", "r", "", false}, {"get", "l", "n", false},
		{"put", "x", "", true}, {"put", "zzz", "", true}, {"put", "w", "", false}, {"del", "x", "\x00", true}, {"del", "y", "z", true},
		{"del", "w", "\x00", false}, {"get", "x", "", false}, {"get", "\x00", "\x00", false},
	} {
		var err error
		switch x.op {
		case "get":
			err = get(u, a, x.key, x.end)
		case "put":
			err = put(u, a, x.key)
		case "del":
			err = del(u, x.key, x.end)
		}
		what := x.op + " " + x.key + " " + x.end
		if x.ok && err != nil {
			t.Errorf("%q: %v", what, err)
		} else if !x.ok {
			target.WantStatus(t, what, err, codes.PermissionDenied, denied)
		}
	}
	target.WantStatus(t, "no credentials", get(ctx(t), a, "key", ""), codes.InvalidArgument, userEmpty)
}

// A grant of reading from the empty key on, which clients write as the zero byte, opens every read.
func TestGrantFromTheEmptyKey(t *testing.T) {
	m, a := one(t)
	target.Must(t, put(ctx(t), a, "k"))
	addUser(t, ctx(t), a, "u", "pw")
	_, err := m.Client().RoleGrantPermission(ctx(t), "u", "\x00", "\x00", 0)
	target.Must(t, err)
	enable(t, a)
	cli := m.Client(target.User("u", "pw"))
	g, err := cli.Get(ctx(t), "", clientv3.WithFromKey())
	if err != nil || g.Count != 1 {
		t.Errorf("everything: %v %v", g, err)
	}
	u := as(t, a, "u", "pw")
	target.Must(t, get(u, a, "k", "\x00"))
	target.WantStatus(t, "write", put(u, a, "k"), codes.PermissionDenied, denied)
}

// A user without the right to read a key does not get its previous value back from a put or a
// delete.
func TestPreviousValueNeedsRead(t *testing.T) {
	_, a := one(t)
	target.Must(t, put(ctx(t), a, "k"))
	addUser(t, ctx(t), a, "u", "pw", perm{write, "k", ""})
	enable(t, a)
	u := as(t, a, "u", "pw")
	_, err := a.Put(u, &pb.PutRequest{Key: []byte("k"), Value: []byte("2"), PrevKv: true})
	target.WantStatus(t, "put", err, codes.PermissionDenied, denied)
	_, err = a.DeleteRange(u, &pb.DeleteRangeRequest{Key: []byte("k"), PrevKv: true})
	target.WantStatus(t, "delete", err, codes.PermissionDenied, denied)
	target.Must(t, put(u, a, "k"))
}

// A transaction needs read permission on its compares and permission for the operations of both
// branches at every depth.
func TestTxnPermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "r", ""}, perm{both, "rw", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	get, put := target.OpGet, target.OpPut
	cmp := func(key string) []*pb.Compare { return []*pb.Compare{target.CmpVersion(key, pb.Compare_GREATER, 100)} }
	nest := func(x *pb.TxnRequest) []*pb.RequestOp { return []*pb.RequestOp{target.OpOf(x)} }
	for _, x := range []struct {
		what string
		txn  *pb.TxnRequest
		ok   bool
	}{
		{"allowed", &pb.TxnRequest{Compare: cmp("r"), Success: []*pb.RequestOp{put("rw", "1")}, Failure: []*pb.RequestOp{get("r", "")}}, true},
		{"compare on a foreign key", &pb.TxnRequest{Compare: cmp("x"), Success: []*pb.RequestOp{get("r", "")}}, false},
		{"compare on a foreign interval", &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("r"), RangeEnd: []byte("s"), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{}}}}, false},
		{"foreign put in the branch not taken", &pb.TxnRequest{Compare: cmp("r"), Success: []*pb.RequestOp{put("x", "1")}, Failure: []*pb.RequestOp{get("r", "")}}, false},
		{"foreign read in the branch taken", &pb.TxnRequest{Compare: cmp("r"), Failure: []*pb.RequestOp{get("x", "")}}, false},
		{"foreign delete", &pb.TxnRequest{Success: []*pb.RequestOp{target.OpDel("x", "")}}, false},
		{"put on a key that may only be read", &pb.TxnRequest{Success: []*pb.RequestOp{put("r", "1")}}, false},
		{"nested allowed", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Compare: cmp("r"), Failure: []*pb.RequestOp{put("rw", "2")}})}, true},
		{"nested foreign put", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Success: []*pb.RequestOp{put("x", "1")}})}, false},
		{"nested compare on a foreign key", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Compare: cmp("x"), Failure: []*pb.RequestOp{put("rw", "2")}})}, false},
		{"foreign delete two levels down, branch not taken", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Failure: nest(&pb.TxnRequest{Success: []*pb.RequestOp{target.OpDel("x", "")}})})}, false},
	} {
		_, err := a.Txn(u, x.txn)
		if x.ok && err != nil {
			t.Errorf("%s: %v", x.what, err)
		} else if !x.ok {
			target.WantStatus(t, x.what, err, codes.PermissionDenied, denied)
		}
	}
	r, err := a.Range(root, &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00")})
	if err != nil || target.Keys(r.Kvs) != "rw" {
		t.Errorf("keys written: %v %v, want rw alone", r, err)
	}
}

// Ending or describing a lease needs rights on the keys that are attached to it.
func TestLeasePermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{both, "mine", ""}, perm{write, "wo", ""})
	addUser(t, ctx(t), a, "none", "pw")
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	lease := func(keys ...string) int64 {
		g, err := a.LeaseGrant(root, &pb.LeaseGrantRequest{TTL: 600})
		target.Must(t, err)
		for _, k := range keys {
			_, err = a.Put(root, &pb.PutRequest{Key: []byte(k), Lease: g.ID})
			target.Must(t, err)
		}
		return g.ID
	}
	ttl := func(id int64, keys bool) error {
		_, err := a.LeaseTimeToLive(u, &pb.LeaseTimeToLiveRequest{ID: id, Keys: keys})
		return err
	}
	mixed := lease("mine", "secret")
	_, err := a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: mixed})
	target.WantStatus(t, "revoke with a foreign key", err, codes.PermissionDenied, denied)
	target.WantStatus(t, "keys of a lease with a foreign key", ttl(mixed, true), codes.PermissionDenied, denied)
	if err := ttl(mixed, false); err != nil {
		t.Errorf("time to live without keys: %v", err)
	}
	_, err = a.LeaseLeases(u, &pb.LeaseLeasesRequest{})
	target.WantStatus(t, "list of leases", err, codes.PermissionDenied, denied)
	wo := lease("wo")
	target.WantStatus(t, "keys of a lease with a write-only key", ttl(wo, true), codes.PermissionDenied, denied)
	_, err = a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: wo})
	target.Must(t, err)
	own := lease("mine")
	target.Must(t, ttl(own, true))
	_, err = a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: own})
	target.Must(t, err)
	if r, err := a.Range(root, &pb.RangeRequest{Key: []byte("mine")}); err != nil || len(r.Kvs) != 0 {
		t.Errorf("the revoked lease's key: %v %v", r, err)
	}
	_, err = a.LeaseTimeToLive(ctx(t), &pb.LeaseTimeToLiveRequest{ID: mixed, Keys: true})
	target.WantStatus(t, "keys without credentials", err, codes.InvalidArgument, userEmpty)
}

// A simple token can be used as `token` or as `authorization`, with or without Bearer; any other
// text is refused.
func TestTokenForms(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""})
	enable(t, a)
	token := login(t, a, "u", "pw")
	for _, h := range [][2]string{{"token", token}, {"authorization", token}, {"authorization", "Bearer " + token}} {
		if err := get(metadata.AppendToOutgoingContext(ctx(t), h[0], h[1]), a, "k", ""); err != nil {
			t.Errorf("%v: %v", h, err)
		}
	}
	for _, bad := range []string{"x", "nothing.1", "." + token, strings.ToUpper(token), strings.ToLower(token)} {
		if bad == token { // its random letters can all have the same case
			continue
		}
		target.WantStatus(t, "token "+bad, get(target.WithToken(ctx(t), bad), a, "k", ""), codes.Unauthenticated, badToken)
	}
}

// A simple token dies when it was not used for its time to live, and lives on while it is used; the
// client logs in again by itself.
func TestTokenExpiry(t *testing.T) {
	m, a := one(t, "--auth-token-ttl", "2")
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""})
	enable(t, a)
	cli := m.Client(target.User("u", "pw"))
	if _, err := cli.Get(ctx(t), "k"); err != nil {
		t.Fatal(err)
	}
	idle := target.WithToken(target.Ctx(t, time.Minute), login(t, a, "u", "pw"))
	used := target.WithToken(target.Ctx(t, time.Minute), login(t, a, "u", "pw"))
	for start := time.Now(); time.Since(start) < 4500*time.Millisecond; time.Sleep(300 * time.Millisecond) {
		if err := get(used, a, "k", ""); err != nil {
			t.Fatalf("a token in use died: %v", err)
		}
	}
	target.WantStatus(t, "idle token", get(idle, a, "k", ""), codes.Unauthenticated, badToken)
	if _, err := cli.Get(ctx(t), "k"); err != nil {
		t.Errorf("client after expiry: %v", err)
	}
}

// After a restart users are kept, an old simple token either works or is called invalid, and the
// client logs in again by itself.
func TestTokenAfterRestart(t *testing.T) {
	m, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	enable(t, a)
	cli := m.Client(target.User("u", "pw"))
	if _, err := cli.Put(ctx(t), "k", "1"); err != nil {
		t.Fatal(err)
	}
	u := as(t, a, "u", "pw")
	m.Kill()
	m.Start()
	m.WaitReady()
	if err := get(u, m.API(), "k", ""); err != nil {
		target.WantStatus(t, "old token", err, codes.Unauthenticated, badToken)
	}
	if g, err := cli.Get(ctx(t), "k"); err != nil || len(g.Kvs) != 1 {
		t.Errorf("client after the restart: %v %v", g, err)
	}
}

// A new password takes effect at once: the old one and the tokens made with it are refused.
func TestPasswordChange(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "old", perm{read, "k", ""})
	root := enable(t, a)
	u := as(t, a, "u", "old")
	target.Must(t, get(u, a, "k", ""))
	_, err := a.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "new"})
	target.Must(t, err)
	target.WantStatus(t, "old token", get(u, a, "k", ""), codes.Unauthenticated, badToken)
	_, err = a.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "u", Password: "old"})
	target.WantStatus(t, "old password", err, codes.InvalidArgument, authFailed)
	target.Must(t, get(as(t, a, "u", "new"), a, "k", ""))
}

// Granting and revoking roles and permissions acts at once on tokens in use; deleting a user ends
// its tokens.
func TestRoleChangeTakesEffect(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	target.WantStatus(t, "write before", put(u, a, "k"), codes.PermissionDenied, denied)
	grant(t, root, a, "u", perm{both, "k", ""})
	target.Must(t, put(u, a, "k"))
	_, err := a.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "u", Key: []byte("k")})
	target.Must(t, err)
	target.WantStatus(t, "after revoking the permission", get(u, a, "k", ""), codes.PermissionDenied, denied)
	_, err = a.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"})
	target.Must(t, err)
	target.Must(t, put(u, a, "any"))
	_, err = a.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "root"})
	target.Must(t, err)
	target.WantStatus(t, "after revoking the role", put(u, a, "any"), codes.PermissionDenied, denied)
	_, err = a.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "u"})
	target.Must(t, err)
	target.WantStatus(t, "after deleting the user", get(u, a, "k", ""), codes.Unauthenticated, badToken)
}

// A user made without a password cannot log in, and a password user keeps working beside it.
func TestNoPasswordUser(t *testing.T) {
	_, a := one(t)
	_, err := a.UserAdd(ctx(t), &pb.AuthUserAddRequest{Name: "np", Options: &authpb.UserAddOptions{NoPassword: true}})
	target.Must(t, err)
	enable(t, a)
	for _, pw := range []string{"", "x"} {
		_, err = a.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "np", Password: pw})
		target.WantStatus(t, "login", err, codes.Unknown, "auth: authentication failed, password was given for no password user")
	}
}

// Users, tokens and the switch itself are the same on every member of the cluster.
func TestAuthOnEveryMember(t *testing.T) {
	c := target.Three(t, "--bcrypt-cost", "4")
	a := c.Members[0].API()
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	target.Must(t, put(u, a, "k"))
	for _, m := range c.Members {
		b := m.API()
		if err := get(u, b, "k", ""); err != nil {
			t.Errorf("%s with m1's token: %v", m.Name, err)
		}
		target.WantStatus(t, m.Name+" foreign key", get(u, b, "x", ""), codes.PermissionDenied, denied)
	}
	_, err := c.Members[1].API().AuthDisable(root, &pb.AuthDisableRequest{})
	target.Must(t, err)
	for _, m := range c.Members {
		if err := get(ctx(t), m.API(), "x", ""); err != nil {
			t.Errorf("%s after disabling: %v", m.Name, err)
		}
	}
}

// A watch is checked when it is created: a refused one is answered as created and canceled with a
// reason, and the others of its stream live on.
func TestWatchUnderAuth(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""}, perm{read, "d/", "d0"})
	root := enable(t, a)
	w, err := a.Watch(as(t, a, "u", "pw"))
	target.Must(t, err)
	create := func(key, end string) *pb.WatchResponse {
		t.Helper()
		target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end)}}}))
		r, err := w.Recv()
		target.Must(t, err)
		return r
	}
	if r := create("k", ""); !r.Created || r.Canceled {
		t.Fatalf("allowed watch: %v", r)
	}
	for _, x := range [][2]string{{"x", ""}, {"k", "\x00"}, {"d/", "d1"}, {"\x00", "\x00"}} {
		r := create(x[0], x[1])
		if !r.Created || !r.Canceled || r.WatchId != -1 || r.CancelReason != "rpc error: code = PermissionDenied desc = "+denied {
			t.Errorf("watch of %q: %v", x, r)
		}
	}
	if r := create("d/", "d0"); !r.Created || r.Canceled {
		t.Fatalf("second allowed watch: %v", r)
	}
	for _, key := range []string{"x", "k", "d/1"} {
		target.Must(t, put(root, a, key))
	}
	var got []string
	for len(got) < 2 {
		r, err := w.Recv()
		target.Must(t, err)
		for _, e := range r.Events {
			got = append(got, string(e.Kv.Key))
		}
	}
	if !slices.Equal(got, []string{"k", "d/1"}) && !slices.Equal(got, []string{"d/1", "k"}) {
		t.Errorf("events of %v", got)
	}
}

// A watch stream without credentials, or with a bad token, gets the reason.
func TestWatchWithoutCredentials(t *testing.T) {
	_, a := one(t)
	enable(t, a)
	for _, x := range []struct {
		c      context.Context
		reason string
	}{
		{ctx(t), "rpc error: code = InvalidArgument desc = " + userEmpty},
		{target.WithToken(ctx(t), "bad.1"), "rpc error: code = Unauthenticated desc = " + badToken},
	} {
		w, err := a.Watch(x.c)
		target.Must(t, err)
		target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
		r, err := w.Recv()
		if err != nil || !r.Created || !r.Canceled || r.CancelReason != x.reason {
			t.Errorf("%v %v, want canceled for %q", r, err, x.reason)
		}
	}
}
