package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/mvcc/backend"
)

// manyHeld is the default of pace.Limits.ManyHeld.
const manyHeld = 128 << 20

func TestWhenRemovalsArePostponed(t *testing.T) {
	const done = -1 // in place of held: no compaction is left
	type step struct {
		held, used int64
		waiters    int32
		want       bool
	}
	for name, x := range map[string]struct {
		quota int64
		steps []step
	}{
		"short reads":       {-1, []step{{manyHeld - 1, 100, 0, false}}},
		"until a read ends": {-1, []step{{manyHeld, 100, 0, true}, {0, 150, 0, false}}},
		"somebody waits":    {-1, []step{{manyHeld, 100, 1, false}, {manyHeld, 100, 0, true}}},
		"near the quota":    {225, []step{{manyHeld, 100, 0, true}, {manyHeld, 149, 0, true}, {manyHeld, 150, 0, false}}},
		"until the data have doubled, over several reads, once for each removal": {1000, []step{
			{manyHeld, 100, 0, true}, {0, 150, 0, false}, {manyHeld, 199, 0, true}, {manyHeld, 200, 0, false},
			{0, 100, 0, false}, {manyHeld, 100, 0, false}, {done, 100, 0, false}, {manyHeld, 100, 0, true},
		}},
	} {
		p := postponement{many: manyHeld, quota: x.quota, lg: zap.NewNop()}
		for i, s := range x.steps {
			if s.held == done {
				p.forget()
			}
			if p.waiters.Store(s.waiters); p.applies(s.held != done, s.held, s.used) != s.want {
				t.Errorf("%s, step %d: want %v", name, i, s.want)
			}
		}
	}
}

func (noMeter) Compacted(time.Time, int64, bool) {}

// A compaction beside a snapshot stops when it has freed much in vain. It goes on for a caller who waits for it, and
// after the snapshot, also without further writes.
func TestCompactionBesideLongRead(t *testing.T) {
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
				if l.postponed.waiters.Load() == 0 {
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
	err := errors.Join(m.Commit(true), m.Backend.DefragmentWith(t.Context(), backend.Sweep{Pace: func(int) error {
		if compacted || m.Backend.Copying() < manyHeld {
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

// A member that stays behind removes the rows of all waiting compactions once its data have doubled. They do not
// double again for each.
func TestCompactionsOfAMemberThatStaysBehind(t *testing.T) {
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
