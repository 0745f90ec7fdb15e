package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/internal/test/must"
)

// Members of other releases expect each fact in exactly this field.
func TestReusedFieldsOnTheWire(t *testing.T) {
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}
	setAnnouncedPin(heartbeat, 7)
	setUnheardTicks(heartbeat, 3)
	if heartbeat.GetIndex() != 7 || announcedPin(heartbeat) != 7 {
		t.Errorf("the pin is not in Index: %v", heartbeat)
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
	nodes := map[uint64]*raft.RawNode{}
	logs := map[uint64]*raft.MemoryStorage{}
	voters := []uint64{1, 2}
	for _, id := range voters {
		logs[id] = raft.NewMemoryStorage()
		must.OK(t, logs[id].ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(5)),
			Term:      new(uint64(1)),
			ConfState: &raftpb.ConfState{Voters: voters},
		}}))
		nodes[id] = must.Get(raft.NewRawNode(&raft.Config{
			ID:              id,
			ElectionTick:    10,
			HeartbeatTick:   1,
			Storage:         logs[id],
			MaxSizePerMsg:   1 << 20,
			MaxInflightMsgs: 1,
			PreVote:         true,
		}))(t)
	}
	sent := map[raftpb.MessageType][]*raftpb.Message{}
	exchange := func() {
		for nodes[1].HasReady() || nodes[2].HasReady() {
			for _, id := range voters {
				rd := nodes[id].Ready()
				must.OK(t, logs[id].Append(rd.Entries))
				nodes[id].Advance(rd)
				for _, m := range rd.Messages {
					sent[m.GetType()] = append(sent[m.GetType()], m)
					must.OK(t, nodes[m.GetTo()].Step(m))
				}
			}
		}
	}

	leader, follower := nodes[1], nodes[2]
	must.OK(t, leader.Campaign())
	exchange()
	leader.Tick()
	follower.ReadIndex([]byte("read"))
	must.OK(t, follower.Propose([]byte("write")))
	exchange()

	for kind, fields := range map[raftpb.MessageType][]protoreflect.Name{
		raftpb.MsgHeartbeat: {"index", "logTerm", "vote"},
		raftpb.MsgReadIndex: {"logTerm"},
		raftpb.MsgProp:      {"context"},
		raftpb.MsgPreVote:   {"vote"},
		raftpb.MsgVote:      {"vote"},
		raftpb.MsgApp:       {"vote"},
	} {
		if len(sent[kind]) == 0 {
			t.Errorf("raft has sent no %v", kind)
		}
		for _, m := range sent[kind] {
			message := m.ProtoReflect()
			for _, name := range fields {
				if message.Has(message.Descriptor().Fields().ByName(name)) {
					t.Errorf("raft sets the field %s of %v", name, m)
				}
			}
		}
	}
}
