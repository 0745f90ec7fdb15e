package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/disk/pace"
)

// A committer whose next batch is filled during each commit removes rows for half of the time if the WAL is delayed,
// and for all of it otherwise.
func TestShareOfRemovals(t *testing.T) {
	const commit, commits = 100 * time.Millisecond, 600
	for flush, want := range map[time.Duration]int{time.Millisecond: commits, time.Second: commits / 2} {
		synctest.Test(t, func(t *testing.T) {
			p := removalPace{pacer: new(pace.Pacer)}
			p.pacer.Flushed(time.Millisecond)
			removing := 0
			var sealed, active bool // these batches have removals
			for range commits {
				fills := !p.after(0)
				sealed, active = active || fills, fills
				<-time.After(commit)
				p.pacer.Flushed(flush)
				if sealed {
					removing++
					p.after(commit)
				}
			}
			if removing < want || removing > want+2 {
				t.Errorf("beside flushes of %v, %d of %d commits removed rows", flush, removing, commits)
			}
		})
	}
}

// The loop removes no rows during a pause, and makes none if the rows must go soon.
func TestWhenRemovalsYield(t *testing.T) {
	const large = manyHeld>>20 + 20 // values of 1 MiB
	for name, x := range map[string]struct {
		rows        int
		quota, free int64
		flush       time.Duration
		next, fresh bool // another compaction waits; the usual time of a flush is unknown
		pausing     bool
	}{
		"delayed WAL":       {rows: large, quota: 2 * large << 20, free: 1 << 40, flush: time.Second, pausing: true},
		"no delay":          {rows: large, free: 1 << 40},
		"small store":       {rows: 20, free: 1 << 40, flush: time.Second},
		"near the quota":    {rows: large, quota: 5 * large << 20 / 4, free: 1 << 40, flush: time.Second},
		"nearly full disk":  {rows: large, free: 16 << 20, flush: time.Second},
		"after a start":     {rows: large, free: 1 << 40, flush: time.Second, fresh: true},
		"a compaction more": {rows: large, free: 1 << 40, flush: time.Second, next: true},
	} {
		t.Run(name, func(t *testing.T) {
			var free atomic.Int64
			free.Store(1 << 40)
			m, value, pacer := openWithFree(t, free.Load), make([]byte, 1<<20), new(pace.Pacer)
			l := NewLoop(NewState(m, 1), Options{
				Meter: noMeter{}, Pacer: pacer, QuotaBytes: x.quota, CompactionBatch: 1, ReleaseEntries: 1000, Logger: zap.NewNop(),
			})
			for !x.fresh && !pacer.Settled(pace.DefaultLimits().KnownFlushes) {
				pacer.Flushed(time.Millisecond)
			}
			for range x.rows {
				txn := m.KV.Begin()
				txn.Put([]byte("k"), value, 0)
				txn.End()
			}
			m.Publish()
			err := errors.Join(m.Commit(true), m.KV.Compact(l.state.Revision()-1))
			if x.next {
				err = errors.Join(err, m.KV.Compact(l.state.Revision()))
			}
			for err == nil && m.KV.Removed() == 0 {
				err = l.upkeep(m)
			}
			free.Store(x.free)
			pacer.Flushed(x.flush)
			if err := errors.Join(err, m.Commit(true), l.upkeep(m)); err != nil || l.paced.until.IsZero() == x.pausing {
				t.Fatalf("a pause lasts until %v; %v", l.paced.until, err)
			}
			if !x.pausing {
				return
			}
			for _, left := range []time.Duration{time.Hour, 0} { // the real pause may be over already
				if err := m.Commit(true); err != nil {
					t.Fatal(err)
				}
				m.Backend.TakeRemovalTime()
				l.paced.until = time.Now().Add(left)
				before, steps := m.KV.Removed(), l.compactSteps.Load()
				if err := l.upkeep(m); err != nil || (m.KV.Removed() == before) != (left > 0) {
					t.Errorf("with a pause of %v, %d rows were removed; %v", left, m.KV.Removed()-before, err)
				}
				if l.compactSteps.Load() == steps {
					t.Errorf("with a pause of %v, a defragmentation would not wait for the removal", left)
				}
			}
		})
	}
}
