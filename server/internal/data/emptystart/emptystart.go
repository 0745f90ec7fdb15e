// Package emptystart finds the snapshots without whose data a cluster has begun, for doctor and status.
//
// Wiped members bootstrap an empty cluster, and its snapshots soon lie beside those of the real one. Neither the names
// nor the times of the files show which is which, and several clusters may share a directory. So this package uses two
// facts:
//
//   - A snapshot is of this place if it contains a member with a name and a peer URL that this cluster has, too.
//   - Its cluster is earlier if the snapshot was in the directory when this member bootstrapped an empty cluster. The
//     member records these origins in its data directory, so the record is lost exactly when the data are.
//
// A member that joins, such as a read replica, may be the only one with snapshots. It has not seen the cluster begin,
// so it goes by the times: the last write in the snapshot must be older than the first write of this cluster. If it is
// not, a clock may have been wrong, so the member still logs a warning. If the snapshot has no times, its file must be
// older instead.
//
// So a cluster whose disks return after an empty one has served in its place does not take that one for its past.
//
// [Finder.Run] ends when the directory has no snapshot of an earlier cluster. It reads the directory in one more
// goroutine, which outlasts Run if the disk hangs. There are no locks.
package emptystart

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/disk/statefile"
	"github.com/coordd/coordd/internal/disk/watchdog"
	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	// pause is the time between two looks at the directory.
	pause = 5 * time.Second
	// maxClusters is the number of earlier clusters that a member reports.
	maxClusters = 8
)

// Options are the options of [Finder.Run].
type Options struct {
	// Dir is the directory of the scheduled snapshots, or "".
	Dir string
	// Record is the path of the record, in the file system FS.
	Record string
	FS     vfs.FS
	// Bootstraps is set if this start of the member bootstraps an empty cluster.
	Bootstraps bool
	// Joins is set if the member has no data, and gets them from the cluster.
	Joins bool
	// BeganEmpty reports whether the cluster is known to have begun empty. firstWrite is zero if it is still empty.
	BeganEmpty func() (firstWrite time.Time, empty bool)
	// Ready is closed when the member has caught up. One that starts late knows its origin only then.
	Ready <-chan struct{}
	// Members returns the current members and their origin.
	Members func() *member.Set
	Logger  *zap.Logger
}

// record lists the earlier clusters.
type record struct {
	Origins []uint64 `json:"origins"`
	// Unread is set until the member has read the directory. After a restart, it goes by the times,
	// like a member that joins.
	Unread bool `json:"unread,omitempty"`
}

// Check implements statefile.Value.
func (record) Check() error { return nil }

// Finder follows the snapshots of earlier clusters. Any goroutine may call its methods.
type Finder struct {
	found atomic.Pointer[[]snapshot]
}

// Report returns the newest snapshot of each earlier cluster. It does not wait for the disk.
func (f *Finder) Report() (all []*coorddpb.EarlierSnapshot) {
	if found := f.found.Load(); found != nil {
		for _, s := range *found {
			all = append(all, s.report())
		}
	}
	return all
}

// Run follows the snapshots until they are gone or ctx ends. It returns nil.
func (f *Finder) Run(ctx context.Context, o Options) error {
	if o.Dir == "" {
		return nil
	}
	earlier, _, err := statefile.Read[record](o.FS, o.Record)
	if err != nil {
		o.Logger.Warn("failed to read whether this cluster has begun without the data in --backup-dir", zap.Error(err))
	}
	// A member that replaces damaged data joins again, and keeps its record.
	first := o.Bootstraps || o.Joins && len(earlier.Origins) == 0 || earlier.Unread
	if first {
		o.save(record{Unread: true})
		select {
		case <-o.Ready:
		case <-ctx.Done():
			return nil
		}
	}
	dir := &directory{path: o.Dir}
	slot := make(chan struct{}, 1)
	for first || len(earlier.Origins) > 0 {
		// A directory that cannot be listed proves nothing. The attempts to save a backup report it.
		if all, err := watchdog.Run(ctx, slot, func() ([]snapshot, error) { return dir.list(ctx) }); err == nil {
			if first {
				earlier = o.note(all)
				o.save(earlier)
				first = false
			}
			found := newest(all, earlier.Origins)
			if f.found.Store(&found); len(found) == 0 {
				return nil
			}
		}
		if backoff.Sleep(ctx, pause) != nil {
			break
		}
	}
	return nil
}

// note records the other clusters of this place that have snapshots.
func (o Options) note(all []snapshot) (earlier record) {
	own := o.Members()
	var namesakes, later []uint64
	for _, s := range all {
		same := lineage.Relate(s.cluster, lineage.Cluster{Origin: own.Origin()}).OneOrigin()
		// One later snapshot shows that both clusters have run side by side.
		overlaps := func(t snapshot) bool { return t.cluster.Origin == s.cluster.Origin && !o.beganAfter(t.written) }
		switch origin := s.cluster.Origin; {
		case same, slices.Contains(earlier.Origins, origin):
		case slices.ContainsFunc(all, overlaps), !o.beganAfter(s.date()):
			if s.sharesMember(own.Members()) {
				later = append(later, origin)
			}
		case s.sharesMember(own.Members()):
			earlier.Origins = append(earlier.Origins, origin)
		case s.sharesName(own.Members()):
			namesakes = append(namesakes, origin)
		}
	}
	if len(earlier.Origins) == 0 {
		o.warnOfNamesakes(newest(all, namesakes))
		o.warnOfLater(newest(all, later))
		return earlier
	}
	o.Logger.Warn("this cluster begins empty, although --backup-dir has the data of an earlier cluster at its addresses",
		zap.String("directory", o.Dir), zap.String("next-step", "run coordd doctor before clients write"))
	return earlier
}

// save replaces the record.
func (o Options) save(earlier record) {
	if err := statefile.Write(o.FS, o.Record, earlier); err != nil {
		o.Logger.Warn("failed to record whether the cluster has begun empty; after a restart, doctor may not report that", zap.Error(err))
	}
}

// beganAfter reports whether this cluster has begun empty after a time.
func (o Options) beganAfter(t time.Time) bool {
	if o.Bootstraps {
		return true
	}
	firstWrite, empty := o.BeganEmpty()
	return empty && (firstWrite.IsZero() || t.Before(firstWrite))
}

// warnOfNamesakes logs snapshots that have a member's name at another address. They are of this cluster's past if all
// its machines were replaced, and of a neighbour otherwise. Only the operator knows which, so they are no finding.
func (o Options) warnOfNamesakes(found []snapshot) {
	for _, s := range found {
		o.Logger.Warn("this cluster begins empty, although --backup-dir has data of members with its names at other addresses",
			zap.String("snapshot", s.path),
			zap.String("next-step", "if this cluster replaces that one, run coordd rebuild --dry-run, with that snapshot in --use"))
	}
}

// warnOfLater logs snapshots of this place that are dated after the first write of a cluster that has begun empty.
// Either their cluster has served while this one was away, or it is the earlier one, and a clock was wrong. Only the
// operator knows which, so they are no finding.
func (o Options) warnOfLater(found []snapshot) {
	for _, s := range found {
		firstWrite, empty := o.BeganEmpty()
		if !empty {
			return
		}
		o.Logger.Warn("--backup-dir has data of another cluster at these addresses, which is the earlier one if a clock was wrong",
			zap.String("snapshot", s.path), zap.Time("its-last-write", s.date()), zap.Time("first-write-of-this-cluster", firstWrite),
			zap.String("next-step", "if this cluster lacks your data, run coordd rebuild --dry-run, with that snapshot in --use"))
	}
}

// newest returns the snapshot with the last position for each of some origins. If there are too many, it keeps those
// with the most entries, since repeated empty starts leave clusters with few.
func newest(all []snapshot, origins []uint64) []snapshot {
	best := map[uint64]snapshot{}
	for _, s := range all {
		if origin := s.cluster.Origin; slices.Contains(origins, origin) && s.at.Index > best[origin].at.Index {
			best[origin] = s
		}
	}
	found := slices.SortedFunc(maps.Values(best), longestFirst)
	return found[:min(len(found), maxClusters)]
}
