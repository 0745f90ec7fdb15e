package emptystart

import (
	"testing"

	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/mvcc/backend"
)

// Package ctl tests the finding on real members.

// After many empty starts, the report is limited, and still begins with the last snapshot of the real cluster.
func TestNewestIsLimited(t *testing.T) {
	of := func(origin, index uint64) snapshot {
		return snapshot{cluster: lineage.Cluster{Origin: origin}, at: backend.Position{Index: index}}
	}
	const real, neighbour = 100, 200
	all := []snapshot{of(real, 500), of(real, 900), of(real, 700), of(neighbour, 5000)}
	origins := []uint64{real}
	for origin := uint64(1); origin <= 2*maxClusters; origin++ {
		all = append(all, of(origin, 10))
		origins = append(origins, origin)
	}
	if found := newest(all, origins); len(found) != maxClusters || found[0].at.Index != 900 {
		t.Errorf("got %+v", found)
	}
}
