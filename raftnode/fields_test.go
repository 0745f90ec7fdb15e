package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
)

// Members of other releases expect each fact in exactly this field.
func TestReusedFieldsOnTheWire(t *testing.T) {
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}
	setAnnouncedPin(heartbeat, 7)
	setUnheardTicks(heartbeat, 3)
	if heartbeat.GetIndex() != 7 || announcedPin(heartbeat) != 7 {
		t.Errorf("the hold is not in Index: %v", heartbeat)
	}
	if heartbeat.GetLogTerm() != 3 || unheardTicks(heartbeat) != 3 {
		t.Errorf("the ticks are not in LogTerm: %v", heartbeat)
	}

	read := &raftpb.Message{Type: raftpb.MsgReadIndex.Enum()}
	setReaderTerm(read, 9)
	if read.GetLogTerm() != 9 || readerTerm(read) != 9 {
		t.Errorf("the term is not in LogTerm: %v", read)
	}

	proposal := &raftpb.Message{Type: raftpb.MsgProp.Enum()}
	setLater(proposal)
	if string(proposal.GetContext()) != "later" || !isLater(proposal) {
		t.Errorf("the mark is not in Context: %v", proposal)
	}
}

// This test fails if a new version of package raft begins to set one of the reused fields.
func TestRaftLeavesReusedFieldsEmpty(t *testing.T) {
	// Member 1 is the only voter, and member 2 is a learner.
	start := func(id uint64) *raft.RawNode {
		storage := raft.NewMemoryStorage()
		must.OK(t, storage.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(5)),
			Term:      new(uint64(1)),
			ConfState: &raftpb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}},
		}}))
		return must.Get(raft.NewRawNode(&raft.Config{
			ID:              id,
			ElectionTick:    10,
			HeartbeatTick:   1,
			Storage:         storage,
			MaxInflightMsgs: 1,
		}))(t)
	}
	find := func(rd raft.Ready, kind raftpb.MessageType) *raftpb.Message {
		for _, m := range rd.Messages {
			if m.GetType() == kind {
				return m
			}
		}
		t.Fatalf("there is no %v in %v", kind, rd.Messages)
		return nil
	}

	leader := start(1)
	must.OK(t, leader.Campaign())
	leader.Advance(leader.Ready())
	leader.Tick()
	heartbeat := find(leader.Ready(), raftpb.MsgHeartbeat)
	if heartbeat.Index != nil || heartbeat.LogTerm != nil {
		t.Errorf("raft sets Index or LogTerm of a heartbeat: %v", heartbeat)
	}

	follower := start(2)
	must.OK(t, follower.Step(heartbeat))
	follower.ReadIndex([]byte("read"))
	must.OK(t, follower.Propose([]byte("write")))
	rd := follower.Ready()
	if read := find(rd, raftpb.MsgReadIndex); read.LogTerm != nil {
		t.Errorf("raft sets LogTerm of a read: %v", read)
	}
	if proposal := find(rd, raftpb.MsgProp); proposal.Context != nil {
		t.Errorf("raft sets Context of a proposal: %v", proposal)
	}
}
