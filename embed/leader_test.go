package embed_test

import (
	"context"
	"slices"
	"testing"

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
