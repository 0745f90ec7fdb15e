package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// loopState is the state of the drive loop. No other goroutine uses it.
type loopState struct {
	spare work        // memory for the next work
	props []*Proposal // memory for the proposals of a turn

	// blocked is set when raft has refused a proposal although this member leads: the leadership is
	// being transferred, or too many entries are uncommitted. It is cleared when that may be over.
	blocked bool
	sole    bool     // this member is the only voter
	learner bool     // this member has no vote
	joint   bool     // the configuration is joint
	pairs   []uint64 // the voters if any two of them are a majority, else nil

	// acks are passed to raft, in order, when their entries are applied.
	acks    []*raftpb.Message
	applied uint64 // index up to which raft knows that entries are applied

	term, vote, commit uint64 // the current hard state
	pastFirstTerm      bool   // see raiseFirstTerm
	unwritten          bool   // the WAL does not have the current commit index yet

	// early is sent before the next write of the WAL, and late after it.
	early, late []*raftpb.Message
	reads       reads
	handed      uint64 // index of the last entry handed to the apply loop
	handedTerm  uint64 // term of that entry
	released    uint64 // index up to which only pins keep entries, after the start or Compact
	lastAck     lastAck
	behind      behind
	vacancy     vacancy
	deferred    deferred
	transferred uint64            // the last term in which this member has campaigned at the request of a leader
	answers     []*raftpb.Message // answers to reads of other members
}

// setConf updates the fields that depend on the configuration. restored is the index of the last snapshot.
func (n *Node) setConf(cs *raftpb.ConfState, restored uint64) {
	n.conf.Store(&conf{state: proto.CloneOf(cs), restored: restored})
	n.loop.sole = len(cs.GetVoters()) == 1 && cs.GetVoters()[0] == n.cfg.ID && len(cs.GetVotersOutgoing()) == 0
	n.loop.learner = slices.Contains(cs.GetLearners(), n.cfg.ID)
	n.loop.joint = len(cs.GetVotersOutgoing()) > 0
	n.loop.pairs = nil
	if len(cs.GetVoters()) <= 3 && len(cs.GetVotersOutgoing()) == 0 {
		n.loop.pairs = slices.Clone(cs.GetVoters())
	}
}

// drive runs turns until ctx ends or the WAL fails.
func (n *Node) drive(ctx context.Context) error {
	n.campaignIfSole()
	if err := n.serveAll(); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return n.flushCommit()
		case <-n.inbox.wake:
		}
		if ctx.Err() != nil {
			return n.flushCommit()
		}
		if err := n.turn(); err != nil {
			return err
		}
	}
}

// turn passes the content of the inbox to raft, and then does what raft asks for.
func (n *Node) turn() error {
	w := n.inbox.swap(n.loop.spare)
	n.acknowledge(w.applied)
	props := n.step(w.msgs, n.loop.props[:0])
	if slices.ContainsFunc(w.msgs, isSnapshot) {
		// raft may have the configuration of the snapshot now. The calls must know that, see applyConf.
		if err := n.serveAll(); err != nil {
			return err
		}
	}
	for _, f := range w.calls {
		f()
	}
	if w.tick {
		n.loop.blocked = false
		n.tickPins()
		n.contact.tick(n.cfg.ID, n.role.Load().state == raft.StateLeader, n.conf.Load().state.GetVoters())
		n.loop.vacancy.ticks = max(0, n.loop.vacancy.ticks-1)
		n.requeueDeferred()
		n.tick()
	}
	n.readAhead()
	n.sendAnswers()
	n.askReads(w.reads, w.tick)
	n.propose(props, w.tick)
	if w.tick {
		n.sendPostponed()
	}
	w.reset()
	n.loop.spare = w
	if err := n.serveAll(); err != nil {
		return err
	}
	n.sendForwarded()
	n.inbox.awaitApplied(n.waitsForApply())
	return nil
}

func isSnapshot(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgSnap }

// step passes messages to raft. Proposals of other members are appended to props instead, for the
// queue.
func (n *Node) step(msgs []*raftpb.Message, props []*Proposal) []*Proposal {
	for _, m := range msgs {
		n.pins.hear(m.GetFrom())
		n.contact.receive(m, n.role.Load())
		if m.GetType() == raftpb.MsgHeartbeat && m.GetTerm() >= n.loop.term {
			n.pins.follow(announcedPin(m), n.mem.floor.Index)
		}
		if m.GetType() == raftpb.MsgProp {
			props = append(props, received(m)...)
			continue
		}
		if m.GetType() == raftpb.MsgReadIndex && n.answerRead(m) {
			continue
		}
		if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && n.lagging() {
			continue // the leader sends them again
		}
		if m = n.screen(m); m == nil || n.outranked(m) {
			continue
		}
		// The only other error is about a response of a member that was removed, which does not
		// matter.
		_ = n.rn.Step(m)
	}
	return props
}

// lagging reports whether the apply loop is so far behind that this member must not store more
// entries. Only committed entries count: the others may have to be replaced before they can be
// applied.
func (n *Node) lagging() bool {
	s, applied, commit := &n.mem.sizes, n.applied.Load(), n.commit.Load()
	return applied < commit && s.after(applied)-s.after(commit) > n.cfg.MaxLagBytes
}

// acknowledge tells raft that all entries up to index are applied.
func (n *Node) acknowledge(index uint64) {
	if index == 0 {
		return
	}
	done := 0
	for _, m := range n.loop.acks {
		last := m.GetEntries()[len(m.GetEntries())-1].GetIndex()
		if last > index {
			break
		}
		_ = n.rn.Step(m)
		n.loop.applied = max(n.loop.applied, last)
		done++
	}
	n.loop.acks = slices.Delete(n.loop.acks, 0, done) // clears them, see outbox.offerLocked
	n.loop.blocked = false
	n.campaignIfSole()
}

// campaignIfSole starts an election at once if this member is the only voter. raft refuses while a
// committed change of members is not applied, so the loop tries again after each batch.
func (n *Node) campaignIfSole() {
	if n.loop.sole && n.role.Load().state == raft.StateFollower {
		n.campaign()
	}
}

func (n *Node) campaign() {
	if !n.held() {
		_ = n.rn.Campaign() // raft returns no error for this message
	}
}

// applyConf does the work of ApplyConf on the drive loop. It refuses a configuration without
// voters, since raft would panic.
func (n *Node) applyConf(cc raftpb.ConfChangeI) (*raftpb.ConfState, error) {
	now := n.conf.Load()
	if n.overtaken(now) {
		n.cfg.Logger.Info("skipped a change of members that a newer snapshot includes", zap.Uint64("snapshot-index", now.restored))
		return proto.CloneOf(now.state), nil
	}
	voters := n.rn.Status().Config.Voters[0]
	v2 := cc.AsV2()
	for _, c := range v2.GetChanges() {
		if c.GetType() == raftpb.ConfChangeAddNode {
			voters[c.GetNodeId()] = struct{}{}
		} else if c.GetType() != raftpb.ConfChangeUpdateNode {
			delete(voters, c.GetNodeId())
		}
	}
	if len(voters) == 0 {
		return nil, errors.New("raftnode: this change would leave the cluster without a voting member")
	}
	cs := n.rn.ApplyConfChange(cc)
	n.setConf(cs, now.restored)
	return cs, nil
}

// flushCommit writes a commit index that is not in the WAL yet, when Run ends without an error. So
// the next start need not wait for the leader to send it.
func (n *Node) flushCommit() error {
	if !n.loop.unwritten {
		return nil
	}
	return n.writeLog(nil, false)
}

// writeLog appends entries and the current hard state to the WAL.
func (n *Node) writeLog(ents []*raftpb.Entry, sync bool) error {
	if err := n.cfg.Log.Append(n.hardState(), ents, sync); err != nil {
		return fmt.Errorf("raftnode: write-ahead log: %w", err)
	}
	n.loop.unwritten = false
	return nil
}

func (n *Node) hardState() *raftpb.HardState {
	l := &n.loop
	return &raftpb.HardState{Term: &l.term, Vote: &l.vote, Commit: &l.commit}
}
