package raftnode

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/wal"
)

// serveAll carries out the requests of raft until there are no more.
func (n *Node) serveAll() error {
	for n.rn.HasReady() {
		n.raiseFirstTerm()
		if err := n.serve(n.rn.Ready()); err != nil {
			return err
		}
	}
	return nil
}

// serve carries out one Ready, in the order that the package comment describes.
func (n *Node) serve(rd raft.Ready) error {
	n.updateRole(rd)
	if n.cfg.OnAppend != nil && n.role.Load().state == raft.StateLeader && len(rd.Entries) > 0 {
		n.cfg.OnAppend(rd.Entries)
	}
	var store, apply *raftpb.Message
	early, late := n.loop.early, n.loop.late
	for _, m := range rd.Messages {
		switch m.GetType() {
		case raftpb.MsgStorageAppend:
			store = m
		case raftpb.MsgStorageApply:
			apply = m
		case raftpb.MsgReadIndex:
			n.addTerm(m)
			early = append(early, m)
		case raftpb.MsgHeartbeat:
			setAnnouncedPin(m, n.pins.shared.need)
			n.contact.report(m)
			early = append(early, m)
		case raftpb.MsgApp, raftpb.MsgSnap, raftpb.MsgHeartbeatResp, raftpb.MsgReadIndexResp:
			early = append(early, m)
		case raftpb.MsgPreVote, raftpb.MsgVote:
			if len(m.GetContext()) > 0 { // raft's mark of a transfer
				n.loop.transferred = m.GetTerm()
			}
			if !n.held() && !n.outranked(m) {
				late = append(late, m)
			}
		default:
			late = append(late, m)
		}
	}
	n.send(early)
	for _, rs := range rd.ReadStates {
		n.loop.reads.answer(rs, n.cfg.OnRead)
	}
	if apply != nil {
		last := apply.GetEntries()[len(apply.GetEntries())-1]
		n.loop.handed = last.GetIndex()
		n.loop.handedTerm = last.GetTerm()
		n.loop.acks = append(n.loop.acks, apply.GetResponses()...)
		if n.cfg.OnCommit != nil {
			n.cfg.OnCommit(apply.GetEntries())
		}
		n.outbox.entries(apply.GetEntries())
	}
	var own []*raftpb.Message
	if store != nil {
		advanced := n.advances(rd)
		if err := n.store(store, rd.MustSync); err != nil {
			return err
		}
		for i, m := range store.GetResponses() {
			if m.GetTo() == n.cfg.ID {
				own = append(own, store.GetResponses()[i])
			} else if !n.loop.lastAck.postpone(m, advanced) && !n.loop.behind.repeats(m) {
				late = append(late, m)
			}
		}
	}
	n.send(late)
	for _, m := range own {
		_ = n.rn.Step(m) // raft accepts its own acknowledgements
	}
	clear(early)
	clear(late)
	n.loop.early = early[:0]
	n.loop.late = late[:0]
	return nil
}

func (n *Node) send(msgs []*raftpb.Message) {
	if len(msgs) > 0 {
		n.cfg.Send(msgs)
	}
}

// updateRole publishes the leader, role, term and commit index in rd.
func (n *Node) updateRole(rd raft.Ready) {
	old := *n.role.Load()
	now := old
	if rd.SoftState != nil {
		now.leader = rd.Lead
		now.state = rd.RaftState
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		now.term = rd.GetTerm()
		n.commit.Store(rd.GetCommit())
	}
	now.transferred = now.state == raft.StateLeader && now.term == n.loop.transferred
	if now == old {
		return
	}
	n.contact.restart(now.leader)
	n.role.Store(&now)
	if now.leader == old.leader && now.term == old.term {
		return
	}
	n.cfg.Logger.Info("raft leader", zap.String("member", hex(n.cfg.ID)), zap.String("leader", hex(now.leader)),
		zap.Uint64("term", now.term), zap.Stringer("role", now.state))
	n.cfg.OnLeader(now.leader, now.term, now.state == raft.StateLeader)
	n.loop.blocked = false
	n.loop.reads.repeat = true
	n.inbox.signal() // there may be proposals and reads that waited for a leader
}

// store writes the content of m, a MsgStorageAppend, to the WAL and to the log in memory.
func (n *Node) store(m *raftpb.Message, mustSync bool) error {
	l := &n.loop
	if m.Term != nil { // the hard state changed
		l.term = m.GetTerm()
		l.vote = m.GetVote()
		l.commit = m.GetCommit()
		l.unwritten = true
	}
	if !raft.IsEmptySnap(m.GetSnapshot()) {
		if err := n.storeSnapshot(m.GetSnapshot()); err != nil {
			return err
		}
	}
	if !mustSync {
		return nil
	}
	if err := n.writeLog(m.GetEntries(), true); err != nil {
		return err
	}
	if err := n.mem.Append(m.GetEntries()); err != nil {
		return fmt.Errorf("raftnode: log in memory: %w", err)
	}
	return nil
}

// storeSnapshot restarts the WAL and the log in memory at a snapshot, whose file is in the store
// already. It hands the snapshot to the apply loop.
func (n *Node) storeSnapshot(s *raftpb.Snapshot) error {
	meta := s.GetMetadata()
	if err := n.cfg.Log.Reset(wal.Position{Index: meta.GetIndex(), Term: meta.GetTerm()}, n.hardState()); err != nil {
		return fmt.Errorf("raftnode: write-ahead log: restart at the snapshot of entry %d: %w", meta.GetIndex(), err)
	}
	n.loop.unwritten = false
	if err := n.mem.ApplySnapshot(s); err != nil {
		return fmt.Errorf("raftnode: log in memory: %w", err)
	}
	n.pins.shared.need = meta.GetIndex()
	n.loop.applied = max(n.loop.applied, meta.GetIndex())
	n.loop.handed = max(n.loop.handed, meta.GetIndex())
	n.setConf(meta.GetConfState(), meta.GetIndex())
	if n.cfg.OnCommit != nil {
		n.cfg.OnCommit([]*raftpb.Entry{{Index: meta.Index, Term: meta.Term}})
	}
	n.outbox.snapshot(s)
	return nil
}

func hex(id uint64) string { return fmt.Sprintf("%x", id) }
