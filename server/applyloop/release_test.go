package applyloop

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/pkg/schedule"
)

// compactingRaft passes on the argument of Compact, and then fails.
type compactingRaft struct {
	Raft
	compacted func(index uint64)
}

func (r compactingRaft) Compact(index uint64) error {
	r.compacted(index)
	return errors.New("stopped")
}

// Raft's memory and the WAL lag by one slow release, not by all that wait in the queue.
func TestReleaseThatHasWaited(t *testing.T) {
	m := open(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var got []uint64
	r := &releaser{jobs: schedule.New(2), count: 1, raft: compactingRaft{compacted: func(index uint64) {
		got = append(got, index)
		cancel()
	}}}
	for i := range uint64(3) {
		m.Apply(&raftpb.Entry{Index: new(i + 1), Term: new(uint64(1))}, nil)
		if err := errors.Join(m.Commit(true), r.step(m)); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.jobs.Run(ctx); err != nil || len(got) == 0 || got[0] != 3 {
		t.Errorf("the jobs released up to %v; %v", got, err)
	}
}

// Raft's memory is released long before ReleaseEntries, but only with a commit that happens anyway.
func TestReleaseBeforeTheCount(t *testing.T) {
	m := open(t)
	r := &releaser{jobs: schedule.New(2), count: 10 * releaseStep}
	for i := range uint64(releaseStep) {
		m.Apply(&raftpb.Entry{Index: new(i + 1), Term: new(uint64(1))}, nil)
	}
	if err := r.step(m); err != nil || r.released != 0 {
		t.Fatalf("before the commit: released up to %d; %v", r.released, err)
	}
	if err := errors.Join(m.Commit(true), r.step(m)); err != nil || r.released != releaseStep {
		t.Errorf("after the commit: released up to %d, want %d; %v", r.released, releaseStep, err)
	}
}

// Each release walks the kept entries, so a member that keeps many releases less often.
func TestStepGrowsWithKeptEntries(t *testing.T) {
	for kept, step := range map[uint64]uint64{5000: releaseStep, 20_000: 4000, 1_000_000: 10_000} {
		if r := (&releaser{count: 10_000, kept: kept}); r.due(step-1) || !r.due(step) {
			t.Errorf("with %d kept entries, the first release is not due at %d", kept, step)
		}
	}
}
