package emptystart

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/internal/tables/formatlevel"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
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

// A snapshot without times counts if it has keys, whatever its format level.
func TestKeysWithoutTimes(t *testing.T) {
	for _, level := range []member.Level{member.FirstLevel, formatlevel.RevisionTimes} {
		for _, size := range []int{0, 1, maxEmptySize} {
			path := filepath.Join(t.TempDir(), "snapshot")
			b := must.Get(backend.Open(path, backend.Options{NoSync: true}))(t)
			members := must.Get(member.Open(b))(t)
			members.SetOrigin(1)
			members.SetLevel(level)
			if size > 0 {
				b.AppendRow(backend.Revision{Main: 2}, false, make([]byte, size))
			}
			must.OK(t, b.Commit(backend.Position{Index: 1}, true))
			image := must.Get(b.Snapshot())(t)
			f := must.Get(os.Create(path + ".db"))(t)
			must.Get(image.WriteTo(f))(t)
			must.OK(t, f.Close(), image.Close(), b.Close())
			if s := read(t.Context(), f.Name()); s.cluster.Origin != 1 || s.used != (size > 0) {
				t.Errorf("level %d, with a row of %d bytes: got %+v", level, size, s)
			}
		}
	}
}
