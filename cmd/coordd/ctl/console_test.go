package ctl

import (
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/secret"
)

// The connection of the console logs in when authentication is enabled, and when its token has ended.
func TestConsoleLogsIn(t *testing.T) {
	tl, ctx := newTool(t), testnode.Context(t)
	c, err := client.New([]string{"member:2379"}, client.WithDialer(tl.dial))
	must.OK(t, err)
	defer c.Close()
	conn := (&connection{user: "root", password: "secret"}).consoleConn(c.Conn())
	auth := services.NewAuthClient(tl.node.Conn())
	for i, change := range []func() (any, error){
		func() (any, error) {
			return auth.UserAdd(ctx, &rpcpb.AuthUserAddRequest{Name: "root", Password: "secret"})
		},
		func() (any, error) {
			return auth.UserGrantRole(ctx, &rpcpb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
		},
		func() (any, error) { return auth.AuthEnable(ctx, &rpcpb.AuthEnableRequest{}) },
		func() (any, error) {
			return auth.UserChangePassword(ctx, &rpcpb.AuthUserChangePasswordRequest{Name: "root", Password: "secret"})
		},
	} {
		_, err := change()
		must.OK(t, err)
		if _, err := services.NewDiagnosticsClient(conn).Describe(ctx, &coorddpb.DescribeRequest{}); err != nil {
			t.Errorf("Describe after change %d: %v", i, err)
		}
		if _, err := services.NewKVClient(conn).Put(ctx, &rpcpb.PutRequest{Key: []byte("a")}); err != nil {
			t.Errorf("Put after change %d: %v", i, err)
		}
	}
	if out, stderr, code := tl.run(ctx, "", "console", "--user", "root:wrong", "--command-timeout", "1m"); code == 0 || out != "" || !strings.Contains(stderr, "password") {
		t.Errorf("with a wrong password: %d %q %q", code, out, stderr)
	}
}

func TestConsoleUserName(t *testing.T) {
	cert := testcert.New(t).Issue(t.TempDir(), "carol").CertFile
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"username": "bob"}).SignedString([]byte("key"))
	must.OK(t, err)
	for want, s := range map[string]*connection{
		"alice": {user: "alice", cert: cert}, "bob": {user: "alice", token: token}, "carol": {cert: cert}, "": {token: "simple.1"},
		"root": {secret: new(secret.Source)}, "dave": {user: "dave", secret: new(secret.Source)},
	} {
		if got := s.userName(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
