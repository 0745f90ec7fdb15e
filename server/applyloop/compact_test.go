package applyloop

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
)

// manyHeld is the default of pace.Limits.ManyHeld.
const manyHeld = 128 << 20

func (noMeter) Compacted(time.Time, int64, bool) {}

// A compaction beside a snapshot stops when it has freed much in vain. It goes on for a caller who waits for it, and
// after the snapshot, also without further writes.
func TestCompactionBesideLongRead(t *testing.T) {
	testenv.SkipLong(t)
	const rows = 2 * manyHeld >> 20
	for _, waits := range []bool{false, true} {
		m, value := open(t), make([]byte, 1<<20)
		l := NewLoop(NewState(m, 1), Options{Meter: noMeter{}, CompactionBatch: 4, ReleaseEntries: 1000, Logger: zap.NewNop()})
		steps := func() int64 {
			for range rows {
				if err := errors.Join(l.upkeep(m), m.Commit(true)); err != nil {
					t.Fatal(err)
				}
			}
			return m.KV.Removed()
		}
		for range rows + 1 {
			txn := m.KV.Begin()
			txn.Put([]byte("k"), value, 0)
			txn.End()
			m.Publish()
			if err := m.Commit(true); err != nil {
				t.Fatal(err)
			}
		}
		image, err := m.Backend.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if err := m.KV.Compact(l.state.Revision()); err != nil {
			t.Fatal(err)
		}
		if n := steps(); n == 0 || n > rows*3/4 {
			t.Errorf("%d of %d rows were removed beside the snapshot", n, rows)
		}
		if waits {
			go func() { _ = l.WaitCompacted(t.Context()) }() // ends with the test, since no loop flushes
			testbed.Eventually(t, "a caller waits", func() error {
				if l.compaction.waiters.Load() == 0 {
					return errors.New("none yet")
				}
				return nil
			})
		} else {
			err = image.Close()
		}
		if n := steps(); n != rows || err != nil {
			t.Errorf("waits: %v: %d of %d rows were removed; %v", waits, n, rows, err)
		}
		if waits {
			_ = image.Close()
		}
	}
}

func TestCompactionBesideLargeDefragmentation(t *testing.T) {
	testenv.SkipLong(t)
	const rows = manyHeld>>20 + 10
	m, value := open(t), make([]byte, 1<<20)
	l := NewLoop(NewState(m, 1), Options{Meter: noMeter{}, CompactionBatch: 4, ReleaseEntries: 1000, Logger: zap.NewNop()})
	for range rows + 1 {
		txn := m.KV.Begin()
		txn.Put([]byte("k"), value, 0)
		txn.End()
	}
	m.Publish()
	steps := func() (err error) {
		for range rows {
			err = errors.Join(err, l.upkeep(m), m.Commit(true))
		}
		return err
	}
	compacted := false
	err := errors.Join(m.Commit(true), m.Backend.Defragment(t.Context(), backend.Sweep{Pace: func(int) error {
		if compacted || m.Backend.Removals().Copied < manyHeld {
			return nil
		}
		compacted = true
		return errors.Join(m.KV.Compact(l.state.Revision()), steps())
	}}))
	if err != nil || !compacted || m.KV.Removed() != 0 {
		t.Fatalf("%d rows were removed beside the copy; %v", m.KV.Removed(), err)
	}
	if err := steps(); err != nil || m.KV.Removed() != rows {
		t.Errorf("%d of %d rows were removed afterwards; %v", m.KV.Removed(), rows, err)
	}
}

// openWithFree opens a state machine on a disk that seems to have the given free space.
func openWithFree(t *testing.T, free func() int64) *apply.Machine {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{Backend: backend.Options{
		NoSync: true, FreeSpace: func(string) (int64, error) { return free(), nil },
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

// A member with much data catches up first, unless its disk gets full.
func TestCompactionDuringCatchUp(t *testing.T) {
	testenv.SkipLong(t)
	var free atomic.Int64
	free.Store(1 << 40)
	m := openWithFree(t, free.Load)
	var behind bool
	l := NewLoop(NewState(m, 1), Options{
		Meter: noMeter{}, Behind: func() bool { return behind }, CompactionBatch: 1, ReleaseEntries: 1000, Logger: zap.NewNop(),
	})
	value := make([]byte, 1<<20)
	for range manyHeld>>20 + 20 {
		txn := m.KV.Begin()
		txn.Put([]byte("k"), value, 0)
		txn.End()
	}
	m.Publish()
	if err := errors.Join(m.Commit(true), m.KV.Compact(l.state.Revision())); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		behind, removes bool
		free            int64
	}{{true, false, 1 << 40}, {false, true, 1 << 40}, {true, true, 16 << 20}, {true, false, 1 << 40}} {
		behind = x.behind
		free.Store(x.free)
		before := m.KV.Removed()
		if err := errors.Join(l.upkeep(m), l.upkeep(m), m.Commit(true)); err != nil || m.KV.Removed() > before != x.removes {
			t.Errorf("%+v: %d rows were removed; %v", x, m.KV.Removed()-before, err)
		}
	}
}

// Free space decides nothing for a small store, so the apply loop must not wait for the disk to learn it.
func TestSmallCompactionAsksForNoFreeSpace(t *testing.T) {
	var calls atomic.Int64
	m := openWithFree(t, func() int64 { calls.Add(1); return 1 << 40 })
	l := NewLoop(NewState(m, 1), Options{
		Meter: noMeter{}, Behind: func() bool { return true }, CompactionBatch: 4, Logger: zap.NewNop(),
	})
	for range 3 {
		txn := m.KV.Begin()
		txn.Put([]byte("k"), nil, 0)
		txn.End()
	}
	m.Publish()
	must.OK(t, errors.Join(m.KV.Compact(l.state.Revision()), l.compact(m), m.Commit(true)))
	before := calls.Load()
	if f := l.removalFacts(m); !f.removing || calls.Load() != before {
		t.Errorf("removing: %v; the loop has asked for the free space %d times", f.removing, calls.Load()-before)
	}
}

// A member that stays behind removes the rows of all waiting compactions once its data have doubled. They do not
// double again for each.
func TestCompactionsOfAMemberThatStaysBehind(t *testing.T) {
	testenv.SkipLong(t)
	const rows = manyHeld>>20 + 10
	m, value := openWithFree(t, func() int64 { return 1 << 40 }), make([]byte, 1<<20)
	l := NewLoop(NewState(m, 1), Options{
		Meter: noMeter{}, Behind: func() bool { return true }, CompactionBatch: 4, ReleaseEntries: 1000, Logger: zap.NewNop(),
	})
	round := func(keys, versions int) int64 {
		for i := range keys + versions {
			txn := m.KV.Begin()
			txn.Put(fmt.Append(nil, min(i, keys)), value, 0)
			txn.End()
		}
		m.Publish()
		err := errors.Join(m.Commit(true), m.KV.Compact(l.state.Revision()))
		for range rows {
			err = errors.Join(err, l.upkeep(m), m.Commit(true))
		}
		if err != nil {
			t.Fatal(err)
		}
		return m.KV.Removed()
	}
	if n := round(rows, 2); n != 0 {
		t.Errorf("%d rows were removed before the data had doubled", n)
	}
	if n := round(0, rows+10); n != 1+rows+10 {
		t.Errorf("%d rows were removed after the data had doubled", n)
	}
	if n := round(0, 5); n != 1+rows+10 {
		t.Errorf("%d rows were removed, although the next compaction has a new limit", n)
	}
}

// The loop removes no rows during a pause, and makes none if the rows must go soon.
func TestWhenRemovalsYield(t *testing.T) {
	testenv.SkipLong(t)
	testenv.SkipSequential(t)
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
			if err := errors.Join(err, m.Commit(true), l.upkeep(m)); err != nil || l.compaction.state.until.IsZero() == x.pausing {
				t.Fatalf("a pause lasts until %v; %v", l.compaction.state.until, err)
			}
			if !x.pausing {
				return
			}
			for _, left := range []time.Duration{time.Hour, 0} { // the real pause may be over already
				if err := m.Commit(true); err != nil {
					t.Fatal(err)
				}
				l.compaction.state.seen = m.Backend.Removals().Last
				l.compaction.state.until = time.Now().Add(left)
				before := m.KV.Removed()
				if err := l.upkeep(m); err != nil || (m.KV.Removed() == before) != (left > 0) {
					t.Errorf("with a pause of %v, %d rows were removed; %v", left, m.KV.Removed()-before, err)
				}
				if w := l.compaction.wait.Load(); w != nil && w.why != slowWAL {
					t.Errorf("with a pause of %v, a defragmentation would not wait for the removal", left)
				}
			}
		})
	}
}

// A batch that can take no more removals does not wait for its interval, or a compaction would.
func TestFullRemovalsAreDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // no interval passes
		first := pace.DefaultLimits().FirstRows
		m := open(t, make([]string, 2*first)...)
		l := NewLoop(NewState(m, 1), Options{Meter: noMeter{}, CompactionBatch: first - 1, Logger: zap.NewNop()})
		must.OK(t, errors.Join(m.KV.Compact(l.state.Revision()), m.Commit(true), l.compact(m)))
		for i, want := range []int{first - 1, 0} {
			if must.OK(t, l.compact(m)); m.Backend.Removals().Queued != want {
				t.Errorf("after step %d, %d removals wait", i+1, m.Backend.Removals().Queued)
			}
		}
	})
}

// The log omits short waits, and names a lasting one rarely.
func TestLogOfWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zap.InfoLevel)
		l := &Loop{o: Options{Logger: zap.New(core)}}
		for _, x := range []struct {
			why            reason
			seconds, lines int
		}{{commitFull, 4, 0}, {commitFull, 4, 0}, {longRead, 900, 2}, {slowWAL, 1, 1}, {slowWAL, 1, 0}} {
			for range x.seconds {
				l.publishWait(x.why)
				<-time.After(time.Second)
			}
			because, advice, waited := l.CompactionWait()
			if got := lines.TakeAll(); len(got) != x.lines || because == "" || advice == "" || int(waited.Seconds()) != x.seconds {
				t.Errorf("%+v: has waited for %v because %q, and logged %v", x, waited, because, got)
			}
			l.publishWait(proceeds)
		}
	})
}
