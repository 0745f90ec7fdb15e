package applyloop

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/schedule"
	"github.com/coordd/coordd/raftnode"
)

type silentRaft struct{ compactingRaft }

func (silentRaft) Committed() <-chan raftnode.Batch { return nil }

// No entry arrives in this test, so nothing else wakes a loop that rests too early.
func TestLoopRestsOnlyWithoutWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var released atomic.Uint64
		m, jobs := open(t, make([]string, 50)...), schedule.New(1)
		l := NewLoop(NewState(m, 1), Options{
			Raft: silentRaft{compactingRaft{compacted: released.Store}}, Jobs: jobs, ReleaseEntries: 1,
			Meter: noMeter{}, CompactionBatch: 1, Logger: zap.NewNop(),
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- l.Run(ctx) }()
		wakes := func(event func()) bool {
			time.Sleep(10 * time.Second)
			changed := l.state.Changed()
			event()
			select {
			case <-changed:
				return true
			case <-time.After(time.Minute):
				return false
			}
		}
		nothing := func() {}
		if wakes(nothing) {
			t.Error("the loop does not rest after its start")
		}

		must.OK(t, l.Do(ctx, func(*apply.Machine) error { return m.KV.Compact(m.KV.Revision()) }))
		awake := wakes(nothing)
		if finished, err := m.Backend.Get(backend.BucketMeta, []byte(backend.MetaFinishedCompactRev)); awake || finished == nil {
			t.Errorf("after a compaction: awake %t, finished %q, %v", awake, finished, err)
		}

		must.OK(t, jobs.Add(ctx, func(context.Context) {})) // the queue is full at first
		must.OK(t, l.Do(ctx, func(*apply.Machine) error {
			m.Apply(&raftpb.Entry{Index: new(uint64(1)), Term: new(uint64(1))}, nil)
			return nil
		}))
		time.Sleep(time.Second)
		go func() { ended <- jobs.Run(ctx) }()
		if awake := wakes(nothing); awake || released.Load() != 1 {
			t.Errorf("after an entry: awake %t, released up to %d", awake, released.Load())
		}

		if !wakes(func() { _ = m.Backend.Damaged(backend.ErrChanged) }) {
			t.Error("damage wakes nobody")
		}
		cancel()
		must.OK(t, errors.Join(<-ended, <-ended))
	})
}

func TestLoopRestsUntilCommitIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := open(t, "v")
		l := NewLoop(NewState(m, 1), Options{
			Raft:           silentRaft{},
			ReleaseEntries: 100,
			Meter:          noMeter{},
			Logger:         zap.NewNop(),
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- l.Run(ctx) }()
		time.Sleep(idleTick)
		synctest.Wait()
		begin := time.Now()
		<-l.state.Changed()
		synctest.Wait()
		cancel()
		must.OK(t, <-ended)
		if _, pending := m.Backend.DueIn(); pending || time.Since(begin) != 100*time.Millisecond {
			t.Errorf("the loop woke after %v, and a change waits: %t", time.Since(begin), pending)
		}
	})
}
