package proxy_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// neighbors are clients of a proxy whose leases are not isolated. a and b may write their own prefixes, and both/.
type neighbors struct {
	root, a, b *client.Client
	// ownerless is a lease from before authentication.
	ownerless client.LeaseID
}

func newNeighbors(t *testing.T) neighbors {
	ctx, address := testnode.Context(t), serve(t, []*embed.Node{testnode.Start(t)}, nil)
	c := connect(t, address)
	testnode.AwaitLeaseLevel(t, c)
	for _, name := range []string{"root", "a", "b"} {
		must.Get(c.Users().Add(ctx, name, "pw"))(t)
		must.Get(c.Users().AddRole(ctx, name))(t)
		must.Get(c.Users().Grant(ctx, name, client.PermitReadWrite, name+"/", client.WithPrefix()))(t)
		must.Get(c.Users().Grant(ctx, name, client.PermitReadWrite, "both/", client.WithPrefix()))(t)
		must.Get(c.Users().GrantRole(ctx, name, name))(t)
	}
	ownerless := grant(t, c)
	must.Get(c.Users().Enable(ctx))(t)
	return neighbors{
		root:      connect(t, address, client.WithCredentials("root", "pw")),
		a:         connect(t, address, client.WithCredentials("a", "pw")),
		b:         connect(t, address, client.WithCredentials("b", "pw")),
		ownerless: ownerless,
	}
}

func grant(t *testing.T, c *client.Client) client.LeaseID {
	return client.LeaseID(must.Get(c.Grant(testnode.Context(t), 600))(t).ID)
}

func TestNobodyTakesAnEmptyLeaseFromItsOwner(t *testing.T) {
	n, ctx := newNeighbors(t), testnode.Context(t)
	errOf := func(_ any, err error) error { return err }
	id := grant(t, n.a)
	login := must.Get(services.NewAuthClient(n.b.Conn()).Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: "b", Password: "pw"}))(t)
	asB := metadata.AppendToOutgoingContext(ctx, "token", login.Token)
	campaign := &electionpb.CampaignRequest{Name: []byte("b/e"), Lease: int64(id)}
	for call, err := range map[string]error{
		"revoke":         errOf(n.b.Revoke(ctx, id)),
		"revoke of root": errOf(n.b.Revoke(ctx, grant(t, n.root))),
		"put":            errOf(n.b.Put(ctx, "b/k", "v", client.WithLease(id))),
		"transaction":    errOf(n.b.Txn(ctx).Then(client.OpPut("b/k", "v", client.WithLease(id))).Commit()),
		"lock":           errOf(n.b.Lock(ctx, &lockpb.LockRequest{Name: []byte("b/l"), Lease: int64(id)})),
		"campaign":       grpcerr.FromStatus(errOf(services.NewElectionClient(n.b.Conn()).Campaign(asB, campaign))),
	} {
		if !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("%s: %v", call, err)
		}
	}
	must.Get(n.a.KeepAliveOnce(ctx, id))(t)
	must.Get(n.a.Revoke(ctx, id))(t)
	if _, err := n.b.Revoke(ctx, id); !errors.Is(err, errs.ErrLeaseNotFound) {
		t.Errorf("revoke of a lease that has ended: %v", err)
	}
}

func TestUsersStillShareLeases(t *testing.T) {
	n, ctx := newNeighbors(t), testnode.Context(t)
	for key, owner := range map[string]*client.Client{"both/k": n.a, "b/k": n.root} {
		id := grant(t, owner)
		must.Get(n.b.KeepAliveOnce(ctx, id))(t)
		must.Get(n.b.Put(ctx, key, "v", client.WithLease(id)))(t)
		must.Get(n.b.Revoke(ctx, id))(t)
	}
	must.Get(n.b.Revoke(ctx, n.ownerless))(t)
	must.Get(n.root.Revoke(ctx, grant(t, n.a)))(t)

	orphan := grant(t, n.a)
	must.Get(n.root.Users().Delete(ctx, "a"))(t)
	must.Get(n.b.Revoke(ctx, orphan))(t)
}
