package server

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Calls that require a leader arrive in the middle of a handover, and wait for its end.
func TestHandoverFailsNoCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks := stuckCluster(t)
		old := c.leader()
		i := (slices.Index(c.nodes, old) + 1) % 3
		n := c.nodes[i]
		conn, page, stop := c.serve(n)
		defer stop()
		time.Sleep(5 * time.Second) // until the members write nothing
		disks[(i+1)%3].stick("WAL") // holds up the votes
		disks[(i+2)%3].stick("WAL")
		changed := n.leadership.Changed()
		must.OK(t, old.raft.TransferLeader(n.id))
		testbed.Await(t, changed)

		short := within(t, n.ElectionTimeout()/10)
		if leader := n.AwaitLeader(short); leader != 0 || short.Err() != nil {
			t.Fatalf("a caller with little time gets %x, %v", leader, short.Err())
		}
		ctx := metadata.AppendToOutgoingContext(within(t, testWait), "hasleader", "true")
		written, healthy := make(chan error, 1), make(chan bool, 1)
		go func() { healthy <- page("/health") }()
		go func() {
			_, err := services.NewKVClient(conn).Put(ctx, putRequest("k", "v"))
			written <- err
		}()
		watch, err := services.NewWatchClient(conn).Watch(ctx)
		must.OK(t, err)
		time.Sleep(n.ElectionTimeout() / 5)
		for i := range disks {
			disks[i].free()
		}
		must.OK(t, <-written)
		create := &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}
		must.OK(t, watch.Send(&rpcpb.WatchRequest{RequestUnion: create}))
		_, err = watch.Recv()
		must.OK(t, err)
		if !<-healthy {
			t.Error("/health has failed")
		}
	})
}

func TestNoWaitForLeaderThatIsLongGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, lost, _, n := mutableCluster(t)
		lost.to.Store(n.id)
		defer lost.to.Store(0)
		time.Sleep(3 * n.ElectionTimeout())
		if begin := time.Now(); n.AwaitLeader(context.Background()) != 0 || time.Since(begin) > 0 {
			t.Errorf("the leader is %x after %v", n.Leader(), time.Since(begin))
		}
	})
}

// A stall of all disks ends later for one member. No member refuses, and the leader stays.
func TestSharedStallRefusesNobody(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, disk := range []string{"WAL", "data file"} {
		t.Run(disk, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := stuckCluster(t)
				leader := c.leader()
				observe := func(span time.Duration) {
					for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
						for _, n := range c.nodes {
							if why := n.Health().Absent(); why != "" || n.Leader() != leader.id {
								t.Fatalf("%s follows %x, and refuses with %q", n.cfg.Name, n.Leader(), why)
							}
						}
					}
				}
				for last := range disks {
					observe(3 * time.Second)
					for i := range disks {
						disks[i].stick(disk)
					}
					_, _ = leader.Put(within(t, time.Millisecond), putRequest("k", "v")) // may hang
					if observe(4 * time.Second); c.nodes[last].Health().Disk == "" {
						t.Fatal("the disk does not hang")
					}
					if _, err := leader.MemberList(within(t, time.Millisecond), true); errs.IsRefusal(err) {
						t.Error(err)
					}
					disks[(last+1)%3].free()
					disks[(last+2)%3].free()
					observe(300 * time.Millisecond)
					disks[last].free()
				}
				observe(time.Second)
			})
		})
	}
}
