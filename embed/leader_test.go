package embed_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// All members report a new leader, and the channels are closed at the end.
func TestLeaderChanges(t *testing.T) {
	t.Parallel()
	nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
	ctx, cancel := context.WithCancel(testnode.Context(t))
	var all []<-chan uint64
	for _, n := range nodes {
		all = append(all, n.LeaderChanges(ctx))
	}
	// next waits until a member reports a leader that is not old.
	next := func(changes <-chan uint64, old uint64) uint64 {
		t.Helper()
		for id := range changes {
			if id != 0 && id != old {
				return id
			}
		}
		t.Fatal("no new leader")
		return 0
	}
	leader := next(all[0], 0)
	i := slices.IndexFunc(nodes, func(n *embed.Node) bool { return n.ID() == leader })
	must.OK(t, nodes[i].Close())
	for range all[i] { // until it is closed
	}
	all = slices.Delete(all, i, i+1)
	for _, changes := range all {
		next(changes, leader)
	}
	cancel()
	for _, changes := range all {
		for range changes {
		}
	}
}

func TestMoveLeaderFromAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		for i, caller := range nodes {
			for j, target := range nodes {
				must.OK(t, caller.MoveLeader(t.Context(), nodes[0].ID()))
				must.OK(t, caller.MoveLeader(t.Context(), target.ID()))
				if caller.Leader() != target.ID() {
					t.Errorf("member %d has not made member %d the leader", i, j)
				}
			}
			if err := caller.MoveLeader(t.Context(), 0); !errors.Is(err, errs.ErrBadLeaderTransferee) {
				t.Errorf("a transfer to no member: %v", err)
			}
		}
	})
}

func TestMoveLeaderToStoppedMemberDelaysNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		must.OK(t, nodes[2].Close())
		if err := nodes[2].MoveLeader(t.Context(), nodes[0].ID()); err == nil {
			t.Error("a closed node has transferred the leadership")
		}
		time.Sleep(time.Second)
		for _, caller := range nodes[:2] {
			result := make(chan error)
			go func() { result <- caller.MoveLeader(t.Context(), nodes[2].ID()) }()
			time.Sleep(100 * time.Millisecond)
			begin := time.Now()
			must.Get(caller.Client().Put(t.Context(), "k", "v"))(t)
			if took := time.Since(begin); took > 100*time.Millisecond {
				t.Errorf("a write took %v", took)
			}
			if err := <-result; !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no connection") {
				t.Errorf("got %v", err)
			}
		}
	})
}

func TestMoveLeaderWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		must.OK(t, nodes[1].Close())
		must.OK(t, nodes[2].Close())
		time.Sleep(5 * time.Second)
		err := nodes[0].MoveLeader(t.Context(), nodes[0].ID())
		if err == nil || !strings.Contains(err.Error(), "there is no leader") {
			t.Errorf("got %v", err)
		}
	})
}
