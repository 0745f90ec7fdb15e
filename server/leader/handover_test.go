package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// scriptedRaft answers with one progress after the other, and repeats the last one.
type scriptedRaft struct {
	Raft
	answers []map[uint64]tracker.Progress
}

func (r *scriptedRaft) Progress(context.Context) (raft.Status, error) {
	st := raft.Status{Progress: r.answers[0]}
	st.ID, st.HardState = 9, &raftpb.HardState{Commit: new(uint64(1000))}
	if len(r.answers) > 1 {
		r.answers = r.answers[1:]
	}
	return st, nil
}

// After Raft has forgotten who is active, a voter of a low rank may answer first.
func TestSuccessorWaitsForHigherRank(t *testing.T) {
	type voters = map[uint64]tracker.Progress
	var (
		active    = tracker.Progress{Match: 1000, RecentActive: true}
		silent    = tracker.Progress{Match: 1000}
		lagging   = tracker.Progress{Match: 10, RecentActive: true}
		receiving = tracker.Progress{Match: 10, State: tracker.StateSnapshot}
		ranks     = map[uint64]int64{1: -1, 2: 5, 3: 5, 4: 9, 5: 9}
	)
	for name, x := range map[string]struct {
		answers []voters
		want    uint64
		waits   time.Duration
	}{
		"all are active":       {[]voters{{1: active, 2: active}}, 2, 0},
		"equal ranks":          {[]voters{{2: silent, 3: active}}, 3, 0},
		"a snapshot":           {[]voters{{1: active, 2: receiving}}, 1, 0},
		"the arbiter is first": {[]voters{{1: active, 2: silent}, {1: active, 2: active}}, 2, 10 * time.Millisecond},
		"one that lags is first": {[]voters{{1: active, 2: lagging, 3: silent}, {1: active, 2: lagging, 3: active}},
			3, 10 * time.Millisecond},
		"a high rank lags, another is silent": {[]voters{{2: silent, 4: lagging, 5: silent}, {2: active, 4: lagging, 5: silent}},
			2, 200 * time.Millisecond},
		"nobody is active at first": {[]voters{{2: silent}, {2: active}}, 2, 10 * time.Millisecond},
		"only the arbiter at last": {[]voters{{1: active, 2: active, 4: silent}, {1: active, 2: silent, 4: silent}},
			2, 200 * time.Millisecond},
		"no answer":           {[]voters{{1: active, 2: silent}}, 1, 200 * time.Millisecond},
		"forgotten meanwhile": {[]voters{{1: active, 2: silent}, {1: silent, 2: silent}}, 1, 200 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &Handover{
				Raft: &scriptedRaft{answers: x.answers}, ElectionTimeout: time.Second,
				ConnectedTo: func(uint64) bool { return true }, Rank: func(id uint64) int64 { return ranks[id] },
			}
			begin := time.Now()
			if got := h.Successor(t.Context()); got != x.want || time.Since(begin) != x.waits {
				t.Errorf("%s: chose %d after %v, want %d after %v", name, got, time.Since(begin), x.want, x.waits)
			}
		})
	}
}
