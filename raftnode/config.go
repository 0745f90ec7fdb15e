package raftnode

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/wal"
)

// Start is the state that a member starts with: its stored state, or the result of Bootstrap. The
// zero value is for a member that joins and waits for a snapshot of the leader.
type Start struct {
	// Index and Term are the position before Entries: that of a snapshot, or of the last entry that
	// was released from the WAL.
	Index, Term uint64
	// Entries begin at Index+1 and have no gap. The Node keeps the slice.
	Entries []*raftpb.Entry
	// HardState is the last stored one, or nil if there is none.
	HardState *raftpb.HardState
	// ConfState is the configuration at Applied. nil stands for the empty configuration.
	ConfState *raftpb.ConfState
	// Applied is the position of the state machine. The apply loop gets the entries after it. It
	// lies between Index and the index of the last entry. It must be durable: the Node may release the WAL up to it.
	Applied uint64
}

// maxBatchBytes limits the proposals that raft gets in one turn. A turn takes at least one.
const maxBatchBytes = 1 << 20

// Config configures a Node. It does not change after New. "0 = x" names the default of a field. The
// fields from MaxQueueBytes to SnapshotBytes are limits, in bytes unless they limit a number.
type Config struct {
	ID             uint64 // id of this member, not 0
	ElectionTicks  int    // ticks without a leader until an election starts; > HeartbeatTicks
	HeartbeatTicks int    // ticks between heartbeats of a leader
	PreVote        bool   // hold a trial election before raising the term
	CheckQuorum    bool   // step down as the leader after an election timeout without a quorum

	MaxQueueBytes    int    // waiting proposals; then Propose returns ErrOverloaded; 0 = 64 MiB
	MaxSizePerMsg    uint64 // entries in one append message; 0 = 1 MiB
	MaxInflight      int    // number of unanswered append messages to one member; 0 = 512
	MaxInflightBytes uint64 // entries in unanswered append messages to one member; 0 = 32 MiB
	MaxUncommitted   uint64 // uncommitted entries of a leader; then proposals wait; 0 = 64 MiB
	MaxApplyingBytes uint64 // entries that the apply loop has received and not applied; 0 = 16 MiB
	MaxUnapplied     uint64 // number of committed, unapplied entries; then proposals wait; 0 = 10000
	MaxLagBytes      uint64 // committed, unapplied entries of a follower, which ignores more; 0 = 128 MiB
	MaxInboxBytes    int    // received entries that wait for the drive loop; more are dropped; 0 = 64 MiB
	CatchUpEntries   uint64 // number of applied entries kept for slow members; 0 = 5000, NoCatchUp = none
	CatchUpBytes     uint64 // applied entries kept for slow members, but at least one; 0 = 16 MiB
	SnapshotBytes    uint64 // entries held for a member that answers, even if the data are smaller; 0 = 256 MiB

	// PinWhileDown makes the member pin entries for members that are down, also across its own restarts.
	PinWhileDown bool
	// DataBytes returns the size of the data in a snapshot. nil = 0.
	DataBytes func() int64
	// Spare returns the bytes by which held segments may grow, or must shrink if it is negative. It may wait for
	// the disk. If it is nil, the larger of SnapshotBytes and DataBytes limits each pin, also during a snapshot.
	Spare func() int64
	// DownMargin is the part of Spare that only a leader uses, and only for members that are not down.
	DownMargin int64
	// ReaderBytes makes a leader pin entries for a reader outside of Raft, see [Node.Pin]: up to this size, or to
	// DataBytes if that is larger. 0 = there is no reader.
	ReaderBytes int64

	// Log is the WAL, opened to append after Start. Only the drive loop writes to it. The caller
	// closes it after Run.
	Log   *wal.Log
	Start Start

	// Send sends messages to other members. The drive loop calls it, so it must not block. It may
	// keep the messages, but not the slice.
	Send func(msgs []*raftpb.Message)
	// Snapshot returns the position and configuration of the data file, for a snapshot that could
	// be sent now. The drive loop calls it, so it must not block. After an error, raft tries again
	// later.
	Snapshot func() (*raftpb.Snapshot, error)
	// OnRead receives the answer to ReadIndex(id). A read is linearizable if it waits until index
	// is applied. The drive loop calls OnRead, so it must not block.
	OnRead func(id, index uint64)
	// OnLeader is called after every change of the leader or term. leader is 0 if there is none.
	// The call comes before the apply loop gets entries of that leader. The drive loop calls
	// OnLeader, so it must not block.
	OnLeader func(leader, term uint64, isSelf bool)
	// OnAppend receives the entries that this member appends as the leader, before any other member
	// does. So they are not committed yet. It may also receive other entries. The drive loop calls
	// it, so it must not block. nil = none.
	OnAppend func(entries []*raftpb.Entry)
	// OnCommit receives committed entries before the apply loop does, and the position of a snapshot as an entry
	// without data. The drive loop calls it, so it must not block. nil = none.
	OnCommit func(entries []*raftpb.Entry)
	// OnFailure is called when an error has ended the drive loop. Run returns that error later, because it may have
	// to wait for the disk. It must not block. nil = none.
	OnFailure func()
	// Floor returns an index that the cluster is known to have committed. While the log ends before it, this
	// member votes but does not campaign. It must not block. nil = 0.
	Floor func() uint64
	// FirstTerm returns a term above which this member campaigns while its log ends at FoundingIndex. It must not block.
	// nil = 0.
	FirstTerm func() uint64
	// Bystander reports whether this member must never cause an election, even to catch up. It must not block.
	// nil = false.
	Bystander func() bool
	// Defer is called before this member appends proposals as the leader. It returns nil, or a function
	// that reports whether an entry must wait. Such entries are offered again at each tick, and others
	// overtake them, until maxBatchBytes wait. Neither function may block. nil = no entry waits.
	Defer func() func(*raftpb.Entry) bool
	// Stamp may replace the data of entries just before this member appends them as the leader. It returns nil, or a
	// function that is called if they were appended. Neither function may block. nil = none.
	Stamp func(term uint64, entries []*raftpb.Entry) (appended func())

	Logger *zap.Logger // nil = none
}

// DefaultCatchUpEntries is the default of Config.CatchUpEntries.
const DefaultCatchUpEntries = 5_000

// NoCatchUp is a value of Config.CatchUpEntries. It makes Compact drop all entries up to its index, except
// those after a snapshot, until its receiver has caught up.
const NoCatchUp = ^uint64(0)

func (c Config) withDefaults() Config {
	c.MaxQueueBytes = cmp.Or(c.MaxQueueBytes, 64<<20)
	c.MaxSizePerMsg = cmp.Or(c.MaxSizePerMsg, 1<<20)
	c.MaxInflight = cmp.Or(c.MaxInflight, 512)
	c.MaxInflightBytes = max(cmp.Or(c.MaxInflightBytes, 32<<20), c.MaxSizePerMsg)
	c.MaxUncommitted = cmp.Or(c.MaxUncommitted, 64<<20)
	c.MaxApplyingBytes = cmp.Or(c.MaxApplyingBytes, 16<<20)
	c.MaxUnapplied = cmp.Or(c.MaxUnapplied, 10_000)
	c.MaxInboxBytes = cmp.Or(c.MaxInboxBytes, 64<<20)
	c.CatchUpEntries = cmp.Or(c.CatchUpEntries, DefaultCatchUpEntries)
	c.CatchUpBytes = cmp.Or(c.CatchUpBytes, 16<<20)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 256<<20)
	c.MaxLagBytes = cmp.Or(c.MaxLagBytes, 128<<20)
	if c.CatchUpEntries == NoCatchUp {
		c.CatchUpEntries = 0
	}
	if c.DataBytes == nil {
		c.DataBytes = func() int64 { return 0 }
	}
	if c.OnRead == nil {
		c.OnRead = func(uint64, uint64) {}
	}
	if c.OnLeader == nil {
		c.OnLeader = func(uint64, uint64, bool) {}
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c
}

// validate returns an error if c cannot work. It finds stored state that would make raft panic.
func (c Config) validate() error {
	switch {
	case c.ID == 0:
		return errors.New("raftnode: the member id is 0")
	case c.HeartbeatTicks <= 0 || c.ElectionTicks <= c.HeartbeatTicks:
		return fmt.Errorf("raftnode: the election timeout (%d ticks) must be longer than the heartbeat interval (%d ticks), which must be at least 1",
			c.ElectionTicks, c.HeartbeatTicks)
	case c.Log == nil || c.Send == nil || c.Snapshot == nil:
		return errors.New("raftnode: Log, Send and Snapshot are needed")
	}
	return c.Start.validate()
}

func (s Start) validate() error {
	last := s.Index
	for _, e := range s.Entries {
		if e.GetIndex() != last+1 {
			return advice.Errorf(advice.LogIncomplete,
				"raftnode: the stored log has entry %d after entry %d",
				e.GetIndex(), last)
		}
		last++
	}
	if s.Applied < s.Index {
		return advice.Errorf(advice.SnapshotMissing,
			"raftnode: the state machine is at entry %d, but the stored log begins after entry %d", s.Applied, s.Index)
	}
	if s.Applied > last {
		return advice.Errorf(advice.LogIncomplete,
			"raftnode: the state machine is at entry %d, but the stored log ends at entry %d: the log has lost entries",
			s.Applied, last)
	}
	if c := s.HardState.GetCommit(); c > last {
		return advice.Errorf(advice.LogIncomplete,
			"raftnode: entry %d is marked as committed, but the stored log ends at entry %d: the log has lost entries",
			c, last)
	}
	return nil
}

// FoundingIndex is the index at which founding members start. A member whose log ends there has not
// taken part in anything yet.
const FoundingIndex = 1

// Fresh reports whether the state is that of Bootstrap or empty, except perhaps for a term and
// vote.
func (s Start) Fresh() bool {
	return s.Applied <= FoundingIndex && len(s.Entries) == 0 && s.HardState.GetCommit() <= FoundingIndex
}

// Bootstrap returns the state that a founding member of a new cluster starts with. It is the state
// after a snapshot at index 1 and term 1, whose configuration has the given voters. All founding
// members must pass the same voters. The caller creates the WAL at (Index, Term) and stores the
// same position for the state machine.
//
// Bootstrap writes nothing. The first election is in term 2, so no entry of a leader has term 1.
func Bootstrap(voters []uint64) Start {
	term, commit := uint64(1), uint64(FoundingIndex)
	return Start{
		Index:     FoundingIndex,
		Term:      term,
		Applied:   FoundingIndex,
		HardState: &raftpb.HardState{Term: &term, Commit: &commit},
		ConfState: &raftpb.ConfState{Voters: append([]uint64(nil), voters...)},
	}
}
