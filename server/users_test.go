package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
)

// userOf returns the user of a token.
func userOf(t *testing.T, n *Node, token string) (string, error) {
	c, err := n.Access().Caller(metadata.NewIncomingContext(t.Context(), metadata.Pairs("token", token)))
	if err != nil {
		return "", err
	}
	return c.User, nil
}

// A token is valid on every member, and stays valid when the leader changes. A member that was
// restarted refuses it, and the client gets a new one there.
func TestTokensInACluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].AuthToken, c.cfgs[i].BcryptCost = "simple", 4
		}
		c.run()
		n := c.nodes[0]
		hash, err := n.Access().Hash(t.Context(), "pw")
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []*requestpb.InternalRaftRequest{
			{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: auth.Root, HashedPassword: hash}},
			{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
			{AuthEnable: &rpcpb.AuthEnableRequest{}},
		} {
			if _, err := n.propose(auth.AsMember(t.Context()), r); err != nil {
				t.Fatal(err)
			}
		}
		login := func(n *Node) string {
			t.Helper()
			token, err := n.Access().Login(t.Context(), auth.Root, "pw")
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		token := login(n)
		everywhere := func(when string) {
			t.Helper()
			for i, n := range c.nodes {
				if user, err := userOf(t, n, token); err != nil || user != auth.Root {
					t.Errorf("m%d %s: user %q, error %v", i+1, when, user, err)
				}
			}
		}
		everywhere("after the login")

		leader := c.leader()
		for i, n := range c.nodes {
			if n == leader {
				c.stop(i)
				c.ready(c.start(i))
				if _, err := userOf(t, c.nodes[i], token); !errors.Is(err, errs.ErrInvalidAuthToken) {
					t.Errorf("restarted member: error %v, want an invalid token", err)
				}
				if user, err := userOf(t, c.nodes[(i+1)%3], token); err != nil || user != auth.Root {
					t.Errorf("after a change of leader: user %q, error %v", user, err)
				}
				token = login(c.nodes[i])
				everywhere("after the second login")
				break
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := c.nodes[0].Access().Login(ctx, auth.Root, "pw"); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled login: %v", err)
		}
	})
}
