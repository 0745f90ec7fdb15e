package raftnode

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/wal"
)

// follower is member 2 of the voters 1, 2 and 3. The test is its leader, its drive loop and its apply loop.
type follower struct {
	*Node
	t *testing.T
}

func newFollower(t *testing.T) follower {
	start := Bootstrap([]uint64{1, 2, 3})
	log, err := wal.Create(simfs.NewMem(), "/wal", wal.Metadata{MemberID: 2, ClusterID: 1}, wal.Options{SegmentBytes: 64 << 10})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, log.Close()) })
	must.OK(t, log.Reset(wal.Position{Index: start.Index, Term: start.Term}, start.HardState))
	n, err := New(Config{ID: 2, ElectionTicks: 10, HeartbeatTicks: 1, Log: log, Start: start, Send: func([]*raftpb.Message) {},
		Snapshot: func() (*raftpb.Snapshot, error) { return nil, ErrStopped }})
	must.OK(t, err)
	return follower{n, t}
}

// receive queues a message of the leader for the next turn.
func (f follower) receive(m *raftpb.Message) {
	m.From, m.To, m.Term = new(uint64(1)), new(uint64(2)), new(uint64(1))
	f.Step([]*raftpb.Message{m})
}

// commitChange appends and commits cc at index.
func (f follower) commitChange(index uint64, cc *raftpb.ConfChange) {
	typ, data, err := raftpb.MarshalConfChange(cc)
	must.OK(f.t, err)
	term := uint64(1)
	f.receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(index - 1), LogTerm: &term, Commit: &index,
		Entries: []*raftpb.Entry{{Type: &typ, Index: &index, Term: &term, Data: data}}})
	must.OK(f.t, f.turn())
}

func (f follower) receiveSnapshot(index uint64, voters ...uint64) {
	f.receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(),
		Snapshot: snapshotOf(image{index: index, term: 1, conf: &raftpb.ConfState{Voters: voters}})})
}

// applyBatch applies the next batch, whose entry, if any, is cc. That takes one turn.
func (f follower) applyBatch(cc *raftpb.ConfChange) {
	b := <-f.Committed()
	last := b.Snapshot.GetMetadata().GetIndex()
	for _, e := range b.Entries {
		done := make(chan error)
		go func() {
			_, err := f.ApplyConf(cc)
			done <- err
		}()
		synctest.Wait()
		must.OK(f.t, f.turn())
		must.OK(f.t, <-done)
		last = e.GetIndex()
	}
	f.Applied(last)
}

func (f follower) wantVoters(want ...uint64) {
	f.t.Helper()
	if got := slices.Sorted(maps.Keys(f.rn.Status().Config.Voters[0])); !slices.Equal(got, want) {
		f.t.Fatalf("raft has the voters %v, want %v", got, want)
	}
	must.OK(f.t, f.CheckConf(&raftpb.ConfState{Voters: want}))
}

// A change of members that waits for a slow apply loop does not alter the configuration of a newer snapshot.
func TestChangeBeforeSnapshot(t *testing.T) {
	for name, tc := range map[string]struct {
		old      *raftpb.ConfChange
		sameTurn bool
	}{
		"learner that votes by now":       {old: change(raftpb.ConfChangeAddLearnerNode, 4)},
		"voter that is removed by now":    {old: change(raftpb.ConfChangeAddNode, 9)},
		"snapshot and change in one turn": {old: change(raftpb.ConfChangeAddLearnerNode, 4), sameTurn: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFollower(t)
				f.commitChange(2, tc.old)
				f.receiveSnapshot(10, 1, 2, 3, 4, 5)
				if !tc.sameTurn {
					must.OK(t, f.turn())
				}
				f.applyBatch(tc.old)
				must.OK(t, f.CheckConf(&raftpb.ConfState{Voters: []uint64{1, 2, 3}})) // the data are at another index
				f.applyBatch(nil)
				f.wantVoters(1, 2, 3, 4, 5)
			})
		})
	}
}

// A change after a snapshot counts, also if both have waited for the apply loop.
func TestChangeAfterSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		before, after := change(raftpb.ConfChangeAddLearnerNode, 4), change(raftpb.ConfChangeRemoveNode, 3)
		f.commitChange(2, before)
		f.receiveSnapshot(10, 1, 2, 3, 4)
		f.commitChange(11, after)
		f.applyBatch(before)
		for f.Status().Applied < 11 {
			f.applyBatch(after)
		}
		f.wantVoters(1, 2, 4)
	})
}

// A snapshot that raft ignores does not take the place of a change.
func TestChangeWithIgnoredSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		cc := change(raftpb.ConfChangeAddNode, 4)
		f.commitChange(2, cc)
		f.receiveSnapshot(2, 1, 2, 3, 4)
		f.applyBatch(cc)
		f.wantVoters(1, 2, 3, 4)
	})
}

func TestCheckConf(t *testing.T) {
	f := newFollower(t)
	must.OK(t, f.CheckConf(&raftpb.ConfState{Voters: []uint64{3, 1, 2}}))
	for _, cs := range []*raftpb.ConfState{
		{Voters: []uint64{1, 2}},
		{Voters: []uint64{1, 2}, Learners: []uint64{3}},
		{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}},
	} {
		if f.CheckConf(cs) == nil {
			t.Errorf("%v passes for the voters 1, 2 and 3", cs)
		}
	}
}
