package rpc

import (
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/server/health"
)

// quarantinedNode is a member that is quarantined when a test says so.
type quarantinedNode struct {
	Node
	quarantined atomic.Bool
	changes     health.Changes
}

func (n *quarantinedNode) FollowHealth() (health.State, <-chan struct{}) { return n.changes.Follow() }

func (n *quarantinedNode) Health() health.State {
	if n.quarantined.Load() {
		return health.State{Aside: "a reason"}
	}
	return health.State{}
}

// A refused client has to connect again, and its open calls continue. But a connection with a lock stays.
func TestRefusalDismisses(t *testing.T) {
	for _, locks := range []bool{false, true} {
		n := new(quarantinedNode)
		n.changes.State = n.Health
		s := serve(t, func(c *Config) { n.Node, c.Node = c.Node, n })
		conn, ctx := dialServer(t, s.NewServer()), with(t)
		lock := func() error {
			_, err := services.NewLockClient(conn).Lock(ctx, &lockpb.LockRequest{Name: []byte("l"), Lease: 7})
			return err
		}
		if locks {
			if _, err := s.LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{ID: 7, TTL: 600}); err != nil {
				t.Fatal(err)
			}
			if err := lock(); err != nil {
				t.Fatal(err)
			}
		}
		changes, err := healthpb.NewHealthClient(conn).Watch(ctx, &healthpb.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		// gRPC lets calls use a new connection before it reports the state Ready.
		conn.WaitForStateChange(ctx, connectivity.Connecting)
		set := func(quarantined bool) {
			t.Helper()
			n.quarantined.Store(quarantined)
			n.FollowHealth() // as the monitor does at each tick
			if r, err := changes.Recv(); r.GetStatus() != servingStatus(!quarantined) {
				t.Fatalf("aside: %v; the health is %v, %v", quarantined, r, err)
			}
		}
		set(false)
		set(true)
		if st := status.Convert(lock()); st.Code() != codes.Unavailable || st.Message() != errs.NotReady+"a reason" {
			t.Errorf("refused with %v", st)
		}
		set(false)
		if !locks {
			conn.WaitForStateChange(ctx, connectivity.Ready)
		}
		if stays := conn.GetState() == connectivity.Ready; stays != locks {
			t.Errorf("has a lock: %v, stays: %v", locks, stays)
		}
		s.Close()
	}
}

type removedNode struct{ Node }

func (n removedNode) FollowHealth() (health.State, <-chan struct{}) { return n.Health(), nil }

func (removedNode) Health() health.State { return health.State{Removed: true, NoLeader: true} }

// A removed member does not claim that its cluster has no leader.
func TestRemovedMemberSaysSo(t *testing.T) {
	s := serve(t, func(c *Config) { c.Node = removedNode{c.Node} })
	s.leader.Store(0)
	err := putOver(with(t, protocol.RequireLeader, "true"), dialServer(t, s.NewServer()))
	wantText(t, err, errs.NotReady+"it was removed from its cluster: use another member")
}
