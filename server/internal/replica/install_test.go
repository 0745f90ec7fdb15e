package replica

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// checkingRaft records the applied index, and answers CheckConf with mismatch.
type checkingRaft struct {
	Raft
	applied  uint64
	mismatch error
}

func (r *checkingRaft) Applied(index uint64)              { r.applied = index }
func (r *checkingRaft) CheckConf(*raftpb.ConfState) error { return r.mismatch }

// A repair may install a data file while a snapshot waits for the loop. If the file includes the snapshot, it stays.
// The loop ends if Raft has other members than the file.
func TestSnapshotAfterNewerRepair(t *testing.T) {
	for index, mismatch := range map[uint64]error{8: errors.New("other voters"), 9: nil, 10: nil} {
		m, r := open(t, "repaired"), &checkingRaft{mismatch: mismatch}
		l := NewLoop(NewState(m, 1), Options{Raft: r})
		l.state.appliedIndex.Store(10)
		err := l.installSnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index}})
		if !errors.Is(err, mismatch) || l.state.machine.Load() != m || l.state.AppliedIndex() != 10 || r.applied != index {
			t.Errorf("snapshot at %d: %v; the data are at %d, Raft at %d", index, err, l.state.AppliedIndex(), r.applied)
		}
	}
}
