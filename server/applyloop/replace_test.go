package applyloop

import (
	"context"
	"math"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/quorum"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/coordd/coordd/raftnode"
)

// raftWith is the Raft of a member with the configuration of a test. All entries are committed.
type raftWith struct {
	Raft
	config tracker.Config
}

func (raftWith) Status() raftnode.Status { return raftnode.Status{Commit: math.MaxUint64} }

func (c raftWith) Progress(context.Context) (raft.Status, error) {
	return raft.Status{Config: c.config}, nil
}

// The apply loop skips the changes of members that a received data file includes. So a member must not
// install a file with other members than Raft has, also if their number is the same.
func TestRepairNeedsSameMembers(t *testing.T) {
	ids := func(ids ...uint64) map[uint64]struct{} {
		set := map[uint64]struct{}{}
		for _, id := range ids {
			set[id] = struct{}{}
		}
		return set
	}
	config := tracker.Config{Voters: quorum.JointConfig{ids(1, 2, 3)}, Learners: ids(4)}
	r := &Loop{o: Options{LogTimeout: time.Minute, Raft: raftWith{config: config}}}
	for _, test := range []struct {
		voters, learners []uint64
		same             bool
	}{
		{[]uint64{3, 2, 1}, []uint64{4}, true},
		{[]uint64{1, 2, 3}, []uint64{5}, false}, // a new learner has replaced a lost one
		{[]uint64{1, 2, 5}, []uint64{4}, false},
		{[]uint64{1, 2, 3}, nil, false},
		{[]uint64{1, 2, 3}, []uint64{4, 5}, false},
		{[]uint64{1, 2, 3, 5}, []uint64{4}, false},
		{[]uint64{1, 2, 3, 4}, nil, false},
	} {
		err := r.awaitLog(t.Context(), &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: test.voters, Learners: test.learners}})
		if (err == nil) != test.same {
			t.Errorf("a file with the voters %v and the learners %v: %v", test.voters, test.learners, err)
		}
	}
}
