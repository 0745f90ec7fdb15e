package proxy_test

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// isolatedUsers returns clients of a proxy. Only a has isolated leases, at most three.
func isolatedUsers(t *testing.T) (a, b *client.Client) {
	ctx, address := testnode.Context(t), serve(t, []*embed.Node{testnode.Start(t)}, nil)
	c := connect(t, address)
	testnode.AwaitLeaseLevel(t, c)
	ok := func(_ any, err error) { t.Helper(); must.OK(t, err) }
	for _, name := range []string{"root", "a", "b"} {
		ok(c.Users().Add(ctx, name, "pw"))
		ok(c.Users().AddRole(ctx, name))
		ok(c.Users().Grant(ctx, name, client.PermitReadWrite, name+"/", client.WithPrefix()))
		ok(c.Users().GrantRole(ctx, name, name))
	}
	ok(c.Users().IsolateLeases(ctx, "a", 3))
	ok(c.Users().Enable(ctx))
	return connect(t, address, client.WithCredentials("a", "pw")), connect(t, address, client.WithCredentials("b", "pw"))
}

func TestIsolatedLeaseIsMissingInEachCall(t *testing.T) {
	a, b := isolatedUsers(t)
	ctx := testnode.Context(t)
	errOf := func(_ any, err error) error { return err }
	must.OK(t, errOf(a.Grant(ctx, 600, client.WithLeaseID(1))))
	must.OK(t, errOf(a.Grant(ctx, 600, client.WithLeaseID(2))))
	must.OK(t, errOf(a.Put(ctx, "a/k", "v", client.WithLease(2))))
	for _, id := range []client.LeaseID{1, 2, 3} { // without a key, with one, and absent
		for call, err := range map[string]error{
			"put":    errOf(b.Put(ctx, "b/k", "v", client.WithLease(id))),
			"renew":  errOf(b.KeepAliveOnce(ctx, id)),
			"revoke": errOf(b.Revoke(ctx, id)),
			"lock":   errOf(b.Lock(ctx, &lockpb.LockRequest{Name: []byte("b/l"), Lease: int64(id)})),
		} {
			if !errors.Is(err, errs.ErrLeaseNotFound) {
				t.Errorf("%s with lease %d: %v", call, id, err)
			}
		}
		for _, opts := range [][]client.TimeToLiveOption{nil, {client.WithAttachedKeys(), client.WithOwner()}} {
			if r, err := b.TimeToLive(ctx, id, opts...); err != nil || r.TTL != -1 || r.Owner != "" {
				t.Errorf("TTL of lease %d: %v, %v", id, r, err)
			}
		}
	}
	if r, err := b.Leases(ctx); err != nil || len(r.Leases) != 0 {
		t.Errorf("list: %v, %v", r, err)
	}
	must.OK(t, errOf(a.KeepAliveOnce(ctx, 1)))
}

func TestSessionAndGuardOfALockHaveAnOwner(t *testing.T) {
	a, _ := isolatedUsers(t)
	ctx := testnode.Context(t)
	_, err := a.Lock(ctx, &lockpb.LockRequest{Name: []byte("a/1"), Ttl: 600, LockDelayMs: 30_000})
	must.OK(t, err)
	if r, err := a.LeasesWithOwners(ctx); err != nil || len(r.Leases) != 2 || r.Leases[0].Owner != "a" {
		t.Errorf("list: %v, %v", r, err)
	}
	if _, err := a.Lock(ctx, &lockpb.LockRequest{Name: []byte("a/2"), LockDelayMs: 30_000}); !errors.Is(err, errs.ErrTooManyLeases) {
		t.Errorf("a lock above the limit: %v", err)
	}
}
