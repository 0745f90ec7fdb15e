package embed_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// TestRemovalInterruptsNoWrites removes the leader or a follower, while clients write through all members. No
// client may have to wait for an election, or for the end of the removed member.
func TestRemovalInterruptsNoWrites(t *testing.T) {
	testenv.SkipLong(t)
	for name, leader := range map[string]bool{"leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRemoval(t, leader) })
		})
	}
}

func testRemoval(t *testing.T, leader bool) {
	nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
	var names []string
	for i := range nodes {
		names = append(names, testnode.Name(i)+":2379")
	}
	connect := func() *client.Client {
		c, err := client.New(names, client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			return nodes[slices.Index(names, address)].Dialer()(ctx, address)
		}))
		must.OK(t, err)
		t.Cleanup(func() { _ = c.Close() }) // returns nil
		return c
	}
	// The removal needs members that have been connected for five election timeouts, of a second each.
	time.Sleep(6 * time.Second)
	ctx, stop := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	for range 6 {
		c := connect()
		busy.Go(func() {
			for ctx.Err() == nil {
				begin := time.Now()
				_, err := c.Put(context.WithoutCancel(ctx), "k", "v")
				// The outcome of the writes that the removed member has just forwarded is unknown.
				if err != nil && !errors.Is(err, client.ErrUnknownOutcome) {
					t.Error(err)
				}
				if took := time.Since(begin); took > 500*time.Millisecond {
					t.Errorf("a write took %v", took)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	removed := nodes[slices.IndexFunc(nodes, func(n *embed.Node) bool { return (n.Leader() == n.ID()) == leader })]
	_, err := connect().MemberRemove(ctx, removed.ID())
	must.OK(t, err)
	<-removed.Done()
	time.Sleep(2 * time.Second)
	stop()
	busy.Wait()
}

// TestRemovedMemberEndsSoon removes a member while clients wait for a lock at this member. It cannot delete their
// keys any more, so it must leave them to the ends of the leases.
func TestRemovedMemberEndsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		time.Sleep(6 * time.Second) // the removal needs members that have been connected for five election timeouts
		operator, removed := nodes[0].Client(), nodes[2]
		var leases []int64
		for range 2 {
			l, err := operator.Grant(t.Context(), 3600)
			must.OK(t, err)
			leases = append(leases, l.GetID())
		}
		_, err := operator.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l"), Lease: leases[0]})
		must.OK(t, err)
		var waiting sync.WaitGroup
		defer waiting.Wait()
		for _, lease := range []int64{leases[1], 0} { // 0 stands for a lease of the member
			waiting.Go(func() {
				if _, err := removed.Client().Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l"), Lease: lease}); err == nil {
					t.Error("a second client holds the lock")
				}
			})
		}
		time.Sleep(time.Second)
		_, err = operator.MemberRemove(t.Context(), removed.ID())
		must.OK(t, err)
		begin := time.Now()
		<-removed.Done()
		if took := time.Since(begin); took > 10*time.Second {
			t.Errorf("the member ended %v after its removal", took)
		}
	})
}
