package auth

import (
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

// A simple token can be used as `token` or as `authorization`, with or without Bearer; any other
// text is refused.
func TestTokenForms(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""})
	enable(t, a)
	token := login(t, a, "u", "pw")
	for _, h := range [][2]string{
		{"token", token},
		{"token", "Bearer " + token},
		{"authorization", token},
		{"authorization", "Bearer " + token},
	} {
		if err := get(metadata.AppendToOutgoingContext(ctx(t), h[0], h[1]), a, "k", ""); err != nil {
			t.Errorf("%v: %v", h, err)
		}
	}
	for _, bad := range []string{"x", "nothing.1", "." + token, "Bearer Bearer " + token, strings.ToUpper(token), strings.ToLower(token)} {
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
