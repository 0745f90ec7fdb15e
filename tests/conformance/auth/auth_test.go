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
	"google.golang.org/grpc/codes"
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
