package applyloop

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// open returns a machine in which the key k has had the values.
func open(t *testing.T, values ...string) *apply.Machine {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{Backend: backend.Options{NoSync: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // the file is deleted
	for _, v := range values {
		txn := m.KV.Begin()
		txn.Put([]byte("k"), []byte(v), 0)
		txn.End()
	}
	m.Publish()
	return m
}

// answering returns a loop that runs the functions of Do, and does nothing else.
func answering(t *testing.T, m *apply.Machine) *Loop {
	l := NewLoop(NewState(m, 1), Options{})
	go func() {
		for {
			select {
			case c := <-l.calls:
				c.done <- c.do(l.state.machine.Load())
			case <-t.Context().Done():
				return
			}
		}
	}()
	return l
}

// A leader's snapshot may be installed just before a read begins, which closes the file. The read is repeated with the
// new file.
func TestReadsMeetSnapshot(t *testing.T) {
	ctx := t.Context()
	for name, read := range map[string]func(*apply.Machine) error{
		"Hash":   func(m *apply.Machine) error { _, err := m.Backend.Hash(ctx); return err },
		"HashKV": func(m *apply.Machine) error { _, err := m.KV.HashKV(ctx, 0); return err },
		"Snapshot": func(m *apply.Machine) error {
			image, err := m.Backend.Snapshot()
			if err != nil {
				return err
			}
			return image.Close()
		},
	} {
		old, next := open(t, "old"), open(t, "old", "new")
		l := answering(t, old)
		var last *apply.Machine
		err := l.readFlushed(ctx, func(m *apply.Machine) error {
			l.state.machine.Store(next)
			last = m
			return errors.Join(old.Close(), read(m))
		})
		if err != nil || last != next {
			t.Errorf("%s: %v; has read the new file: %v", name, err, last == next)
		}
	}
}

// A read of keys is repeated only if it has delivered no row.
func TestKeysMeetSnapshot(t *testing.T) {
	for failure, want := range map[error]int{errs.ErrStopped: 2, context.Canceled: 1} {
		s, next, calls := NewState(open(t), 1), open(t), 0
		err := s.ReadKeys(func(*mvcc.Store) error {
			s.machine.Store(next)
			calls++
			return failure
		})
		if !errors.Is(err, failure) || calls != want {
			t.Errorf("%v: %d calls, %v", failure, calls, err)
		}
	}
}

// A wait for a compaction ends when a leader's snapshot replaces the compacted store.
func TestWaitForCompactionMeetsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := open(t, "1", "2", "3", "4", "5")
		if err := old.KV.Compact(4); err != nil {
			t.Fatal(err)
		}
		old.Publish()
		l, done := answering(t, old), make(chan error, 1)
		go func() { done <- l.WaitCompacted(t.Context()) }()
		if synctest.Wait(); len(done) > 0 {
			t.Fatalf("has not waited: %v", <-done)
		}
		l.state.machine.Store(open(t, "5"))
		if err := errors.Join(old.Close(), <-done); err != nil {
			t.Error(err)
		}
	})
}

// Work waits for a compaction only while that makes progress or pauses, and does not hasten it.
func TestYieldToStoppedCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := open(t, "1", "2", "3")
		if err := m.KV.Compact(3); err != nil {
			t.Fatal(err)
		}
		m.Publish()
		l, begin := answering(t, m), time.Now()
		l.compaction.wait.Store(&removalWait{slowWAL, begin})
		time.AfterFunc(time.Minute, func() {
			if l.compaction.wait.Store(&removalWait{longRead, time.Now()}); l.compaction.waiters.Load() > 0 {
				t.Error("it counts as a waiter")
			}
		})
		if l.YieldToCompaction(t.Context()); time.Since(begin) != time.Minute+removalTimeout {
			t.Errorf("has waited for %v", time.Since(begin))
		}
	})
}
