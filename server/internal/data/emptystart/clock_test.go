package emptystart

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// A joining member warns of a snapshot of its place even if the empty cluster has begun with a clock in 1970.
func TestJoinerWarnsOfLaterSnapshot(t *testing.T) {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{}))(t)
	defer b.Close()
	own := must.Get(member.Open(b))(t)
	own.Replace([]member.Member{{ID: 1, Name: "m1", PeerURLs: []string{"http://m1:2380"}}}, false)
	own.SetOrigin(1)
	for _, c := range []struct {
		name, peerURL string
		origin        uint64
		beganEmpty    bool
		warnings      int
	}{
		{"another cluster of this place", "http://m1:2380", 2, true, 1},
		{"this cluster", "http://m1:2380", 1, true, 0},
		{"a neighbour", "http://other:2380", 2, true, 0},
		{"the source of a rebuild", "http://m1:2380", 2, false, 0},
	} {
		core, logs := observer.New(zap.WarnLevel)
		o := Options{
			Joins:      true,
			BeganEmpty: func() (time.Time, bool) { return time.Unix(100, 0), c.beganEmpty },
			Members:    func() *member.Set { return own },
			Logger:     zap.New(core),
		}
		earlier := o.note([]snapshot{{
			cluster: lineage.Cluster{Origin: c.origin},
			members: []*member.Member{{Name: "m1", PeerURLs: []string{c.peerURL}}},
			at:      backend.Position{Index: 10},
			written: time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC),
		}, {
			// An old snapshot of the same cluster does not make it the earlier one.
			cluster: lineage.Cluster{Origin: c.origin},
			members: []*member.Member{{Name: "m1", PeerURLs: []string{c.peerURL}}},
			at:      backend.Position{Index: 5},
			written: time.Unix(50, 0),
		}})
		if len(earlier.Origins) > 0 || logs.Len() != c.warnings {
			t.Errorf("%s: want no finding and %d warnings, got %v and %v", c.name, c.warnings, earlier, logs.All())
		}
	}
}

// A rebuilt cluster saves a snapshot before it has dated a write. If the original disks return, that cluster is no
// earlier one for a joining member.
func TestJoinerDatesSnapshotByItsFile(t *testing.T) {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{NoSync: true}))(t)
	defer b.Close()
	own := must.Get(member.Open(b))(t)
	own.Replace([]member.Member{{ID: 1, Name: "m1", PeerURLs: []string{"http://m1:2380"}}}, false)
	own.SetOrigin(2)
	b.AppendRow(backend.Revision{Main: 2}, false, []byte("key"))
	must.OK(t, b.Commit(backend.Position{Index: 5}, true))
	dir := &directory{path: t.TempDir()}
	image := must.Get(b.Snapshot())(t)
	f := must.Get(os.Create(filepath.Join(dir.path, "snapshot.db")))(t)
	must.Get(image.WriteTo(f))(t)
	must.OK(t, f.Close(), image.Close())
	own.SetOrigin(1)

	firstWrite := time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC)
	before, after := firstWrite.Add(-time.Hour), firstWrite.Add(time.Hour)
	for _, c := range []struct {
		name              string
		firstWrite, saved time.Time
		dated             bool // the cluster also has a snapshot with a write before firstWrite
		findings          int
	}{
		{"saved after the first write", firstWrite, after, false, 0},
		{"saved before the first write", firstWrite, before, false, 1},
		{"this cluster is still empty", time.Time{}, after, false, 1},
		{"copied beside a dated snapshot", firstWrite, after, true, 1},
	} {
		must.OK(t, os.Chtimes(f.Name(), c.saved, c.saved))
		all := must.Get(dir.list(t.Context()))(t)
		if c.dated {
			all = append(all, all[0])
			all[1].written = before
		}
		core, logs := observer.New(zap.WarnLevel)
		o := Options{
			Record:     filepath.Join(t.TempDir(), "record"),
			FS:         vfs.OS(),
			Joins:      true,
			BeganEmpty: func() (time.Time, bool) { return c.firstWrite, true },
			Members:    func() *member.Set { return own },
			Logger:     zap.New(core),
		}
		if earlier := o.note(all); len(earlier.Origins) != c.findings || logs.Len() != 1 {
			t.Errorf("%s: want %d findings and a warning, got %v and %v", c.name, c.findings, earlier, logs.All())
		}
	}
}

// A member that is stopped before it has read the directory reads it at its next start.
func TestRestartBeforeTheFirstLook(t *testing.T) {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{}))(t)
	defer b.Close()
	own := must.Get(member.Open(b))(t)
	var looks int
	ready := make(chan struct{})
	o := Options{
		Dir:        t.TempDir(),
		Record:     filepath.Join(t.TempDir(), "record"),
		FS:         vfs.OS(),
		Bootstraps: true,
		Ready:      ready,
		Members:    func() *member.Set { looks++; return own },
		Logger:     zap.NewNop(),
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	must.OK(t, new(Finder).Run(stopped, o))

	o.Bootstraps = false
	close(ready)
	for start := 2; start <= 3; start++ {
		if must.OK(t, new(Finder).Run(t.Context(), o)); looks != 1 {
			t.Errorf("after start %d, the member has judged the snapshots %d times", start, looks)
		}
	}

	// A member that joins again does not replace what it has found.
	o.save(record{Origins: []uint64{7}})
	o.Joins = true
	if must.OK(t, new(Finder).Run(t.Context(), o)); looks != 1 {
		t.Error("the member has judged the snapshots again")
	}
}
