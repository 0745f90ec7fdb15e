package embed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// A planned stop releases no lock of a client. The holders follow their keys at another member until the TTL is over.
func TestStopKeepsLocks(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		const ttl = 20
		g := testnode.StartGroup(t, 3, func(*embed.Config) {})
		ctx, other := t.Context(), g.Node(1)
		quiet := newProcess(t, g.Node(0)) // has no open call, so its library closes the connection after a GOAWAY
		must.Get(services.NewLockClient(quiet).Lock(ctx, &lockpb.LockRequest{Name: []byte("l1"), Ttl: ttl}))(t)
		must.Get(services.NewElectionClient(quiet).Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("l2"), Ttl: ttl}))(t)
		lease := must.Get(services.NewLeaseClient(quiet).LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: ttl}))(t)
		remote, local := services.NewLocksClient(newProcess(t, g.Node(0))), services.NewLocksClient(g.Node(0).Conn())
		hold := func(c services.LocksClient, r *coorddpb.HoldRequest) *coorddpb.HoldResponse {
			m := must.Get(must.Get(c.Hold(ctx, r))(t).Recv())(t)
			if m.State != coorddpb.HoldState_HOLD_HELD {
				t.Fatalf("%v: %v", r, m)
			}
			return m
		}
		holders := []*coorddpb.HoldResponse{
			hold(remote, &coorddpb.HoldRequest{Name: []byte("l3"), Ttl: ttl}),
			hold(remote, &coorddpb.HoldRequest{Name: []byte("l4"), Lease: lease.ID}),
			hold(local, &coorddpb.HoldRequest{Name: []byte("l5"), Ttl: ttl}),
		}
		g.Stop(0)
		if time.Sleep(ttl / 2 * time.Second); held(t, other) != 5 {
			t.Fatalf("%d of 5 locks are held after half of the TTL", held(t, other))
		}
		for _, h := range holders {
			hold(services.NewLocksClient(other.Conn()), &coorddpb.HoldRequest{Key: h.Key, FencingToken: h.FencingToken})
		}
		if time.Sleep(2 * ttl * time.Second); held(t, other) != 0 {
			t.Errorf("%d locks are held after the TTL", held(t, other))
		}
	})
}
