package server

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/forming/standing"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/idutil"
	"github.com/coordd/coordd/pkg/wait"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/membership"
)

const (
	// settledElections is the number of election timeouts for which a member must have been connected
	// until it counts as healthy.
	settledElections = 5
	// readyLag is the number of entries that a learner may lack when it becomes a voter. A member
	// receives as many within some milliseconds.
	readyLag = 1000
)

// Members lists and changes the members of the cluster. Any goroutine may call its methods.
type Members struct {
	changes *membership.Changes
	decider *standing.Keeper
	leaving atomic.Bool // see ExpectRemoval
}

// newMembers returns the Members of n. n.members must be set.
func newMembers(n *Node) *Members {
	return &Members{decider: n.place.Keeper, changes: membership.NewChanges(n.members, membership.ChangeOptions{
		Replicated: &changeLog{
			raft: n.raft, member: n.id, ids: n.ids, waits: n.waits, ending: n.ending,
			timeout: n.cfg.requestTimeout(), timedOut: n.timeoutError, repeat: n.cfg.electionTimeout() / 2,
			snapshots: func() int { return n.proposer.applied.Load().snapshots },
		},
		Leader: leaderView{n}, MaxLearners: n.cfg.MaxLearners, Strict: !n.cfg.NoStrictChanges,
		Settled: settledElections * n.cfg.electionTimeout(), Interval: n.cfg.electionTimeout() / 2, Blank: n.blank,
		Promoted: n.metrics.promotions.record,
	})}
}

// MemberList returns the members, see [membership.Membership.List].
func (m *Members) MemberList(ctx context.Context, linearizable bool) ([]*rpcpb.Member, error) {
	return m.changes.List(ctx, linearizable)
}

// MemberAdd adds a member, see [membership.Changes.Add].
func (m *Members) MemberAdd(ctx context.Context, peerURLs []string, learner bool) (*rpcpb.Member, []*rpcpb.Member, error) {
	return m.changes.Add(ctx, peerURLs, learner)
}

// MemberAddReplica adds a learner that serves clients.
func (m *Members) MemberAddReplica(ctx context.Context, peerURLs []string) (*rpcpb.Member, []*rpcpb.Member, error) {
	return m.changes.AddReplica(ctx, peerURLs)
}

// MemberRemove removes a member, see [membership.Changes.Remove].
func (m *Members) MemberRemove(ctx context.Context, id uint64) ([]*rpcpb.Member, error) {
	members, err := m.changes.Remove(ctx, id)
	if errors.Is(err, errs.ErrStopped) && id == m.changes.ID && m.decider.Removed() {
		// The leader has closed its connection before this member has learned that the change is committed.
		members, err = m.changes.List(ctx, false)
		members = slices.DeleteFunc(members, func(x *rpcpb.Member) bool { return x.ID == id })
	}
	return members, err
}

// ExpectRemoval makes the removal of this member an orderly end, without an error.
func (m *Members) ExpectRemoval() { m.leaving.Store(true) }

// Removed reports whether this member has ended, or is ending, because the cluster has removed it.
func (m *Members) Removed() bool { return m.decider.Removed() }

// MemberUpdate replaces the peer URLs of a member.
func (m *Members) MemberUpdate(ctx context.Context, id uint64, peerURLs []string) ([]*rpcpb.Member, error) {
	return m.changes.Update(ctx, id, peerURLs)
}

// MemberPromote makes a learner a voter, see [membership.Changes.Promote].
func (m *Members) MemberPromote(ctx context.Context, id uint64) ([]*rpcpb.Member, error) {
	return m.changes.Promote(ctx, id)
}

// changeRaft is the part of Raft that a changeLog uses.
type changeRaft interface {
	ProposeConf(p *raftnode.Proposal, cc raftpb.ConfChangeI) error
	Withdraw(p *raftnode.Proposal)
}

// changeLog implements [membership.ChangeLog].
type changeLog struct {
	raft     changeRaft
	member   uint64
	ids      *idutil.Generator
	waits    *wait.Wait[apply.Result]
	timeout  time.Duration
	timedOut func(begin time.Time) error // returns the error for a change without a result
	repeat   time.Duration               // between two proposals of the same change
	ending   <-chan struct{}
	// snapshots returns the number of snapshots that were installed since the start.
	snapshots func() int
}

// ChangeMembers proposes a change until it has a result. Raft drops a change while another one is not
// applied, and a change can be lost with a leader. Because of its number, the change is still applied
// only once. The result for the caller is that of the first proposal that is applied. If that may be in
// a snapshot, the outcome is unknown, and the caller gets the error for a timeout.
func (l *changeLog) ChangeMembers(ctx context.Context, number uint64, build func(member.Request) *raftpb.ConfChange) error {
	begin, snapshots := time.Now(), l.snapshots()
	r := member.Request{Proposer: member.ID(l.member), ID: l.ids.Next(), Number: number}
	cc := build(r)
	result := l.waits.Register(r.ID)
	defer l.waits.Cancel(r.ID)
	timeout, repeat := time.NewTimer(l.timeout), time.NewTicker(l.repeat)
	defer timeout.Stop()
	defer repeat.Stop()
	for {
		p := new(raftnode.Proposal)
		if err := l.raft.ProposeConf(p, cc); err != nil {
			return proposeErr(err)
		}
		var err error
		select {
		case r := <-result:
			if errors.Is(r.Err, member.ErrOutdated) && l.snapshots() != snapshots {
				return l.timedOut(begin)
			}
			return r.Err
		case <-repeat.C:
		case <-ctx.Done():
			err = ctx.Err()
		case <-timeout.C:
			err = l.timedOut(begin)
		case <-l.ending:
			err = errs.ErrStopped
		}
		l.raft.Withdraw(p)
		if err != nil {
			return err
		}
	}
}

// leaderView implements [membership.Leader].
type leaderView struct{ n *Node }

func (v leaderView) IsSelf() bool { return v.n.Leader() == v.n.id }

func (v leaderView) Promote(ctx context.Context, id uint64) error {
	leader := v.n.Leader()
	if leader == 0 {
		return errs.ErrNoLeader
	}
	_, err := v.n.transport.Promote(ctx, leader, &peerpb.PromoteRequest{MemberId: id})
	return grpcerr.FromStatus(err)
}

func (v leaderView) Depose(ctx context.Context, id uint64) { v.n.depose(ctx, id) }

// CaughtUp looks at the progress of a member for up to half an election timeout, because the leader
// forgets from time to time which members have answered.
func (v leaderView) CaughtUp(ctx context.Context, id uint64) (bool, error) {
	for try := 0; ; try++ {
		st, err := v.n.raft.Progress(ctx)
		if err != nil {
			return false, err
		}
		if st.RaftState != raft.StateLeader {
			return false, errs.ErrNotLeader
		}
		p := st.Progress[id]
		switch {
		case !follows(p, st.GetCommit()):
			return false, nil
		case p.RecentActive:
			return true, nil
		case try >= v.n.cfg.ElectionTicks/2:
			return false, nil
		}
		select {
		case <-time.After(v.n.cfg.Tick):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// follows reports whether a member with this progress has almost all committed entries.
func follows(p tracker.Progress, commit uint64) bool {
	return p.State == tracker.StateReplicate && p.Match+readyLag >= commit
}
