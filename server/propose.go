package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/pkg/budget"
	"github.com/coordd/coordd/pkg/idutil"
	"github.com/coordd/coordd/pkg/trace"
	"github.com/coordd/coordd/pkg/wait"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/internal/health"
)

// maxApplyLag is the number of committed entries that may wait to be applied before new requests
// are refused. Without the limit, the queue could grow in an overload until every request times
// out.
const maxApplyLag = 5000

// maxRevokeLag is the same limit for revokes of leases if they have priority. A revoke frees space.
const maxRevokeLag = 2 * maxApplyLag

// raftLog is the part of Raft that a proposer uses.
type raftLog interface {
	Propose(p *raftnode.Proposal) error
	Withdraw(p *raftnode.Proposal)
	Recall(p *raftnode.Proposal) bool
	Status() raftnode.Status
}

// proposer replicates requests and returns their results. If a request was lost with a leader, it
// proposes the request again. The package comment explains why that is safe.
type proposer struct {
	raft     raftLog
	member   uint64 // id of this member; it makes the ids of requests unique in the cluster
	ids      *idutil.Generator
	waits    *wait.Wait[apply.Result]
	limited  sync.Map // request id -> context of its caller, if that carries a budget share
	applied  atomic.Pointer[appliedTerm]
	lull     atomic.Pointer[lull] // the last one, or nil
	metrics  *metrics
	maxBytes int
	timeout  time.Duration
	timedOut func(begin time.Time) error // returns the error for a request without a result
	ending   <-chan struct{}
	gone     <-chan struct{} // closed when this member has applied its own removal
	trusted  func() error    // see replica.State.Trusted

	withdrawal *health.Withdrawal

	noRetry, priorityRevoke bool // see [Config]
}

// appliedTerm is the progress of the apply loop, which decides whether a request was lost.
type appliedTerm struct {
	term      uint64        // term of the last applied entry
	snapshots int           // number of snapshots installed since the start
	next      chan struct{} // closed when term or snapshots has changed
}

// reached is called by the apply loop when it has returned the results of all entries up to one of
// the given term.
func (p *proposer) reached(term uint64) {
	if now := p.applied.Load(); term > now.term {
		p.advance(appliedTerm{term: term, snapshots: now.snapshots})
	}
}

// skipped is called by the apply loop when it has installed a snapshot that ends with an entry of
// the given term. The results of the entries in the snapshot are unknown.
func (p *proposer) skipped(term uint64) {
	now := p.applied.Load()
	p.advance(appliedTerm{term: max(term, now.term), snapshots: now.snapshots + 1})
}

func (p *proposer) advance(to appliedTerm) {
	to.next = make(chan struct{})
	if old := p.applied.Swap(&to); old != nil {
		close(old.next)
	}
}

// propose replicates a request and returns its result. With later set, the request is not urgent,
// see [raftnode.Proposal].
//
// The error is that of the request, or the reason why there is no result: the request is too large,
// there are too many requests, a timeout, the member has stopped, or the error of ctx. After a
// timeout or the end of ctx, the request may still be applied.
func (p *proposer) propose(ctx context.Context, req *requestpb.InternalRaftRequest, later bool) (any, error) {
	begin := time.Now()
	err := p.admit(req)
	var w *proposed
	if err == nil {
		w, err = p.enqueue(ctx, req, later)
	}
	var resp any
	if err == nil {
		resp, err = w.wait(ctx)
		trace.Split(ctx, "replicate", "apply", begin, w.applying)
		if wrong := p.admit(req); wrong != nil { // the result comes from the data of this member
			resp, err = nil, wrong
		}
	}
	if budget.FromContext(ctx) != nil {
		p.limited.Delete(req.Header.GetID())
	}
	p.metrics.request.observe(kindOf(req), begin, err)
	return resp, err
}

// admit returns errs.ErrDiverged if the data of this member are wrong, and the result of req depends on them.
func (p *proposer) admit(req *requestpb.InternalRaftRequest) error {
	if req.Alarm != nil || req.Divergence != nil || req.WindowEnd != nil || req.ClusterVersionSet != nil || req.ClusterMemberAttrSet != nil {
		return nil
	}
	return p.trusted()
}

// proposed is a request that waits for its result.
type proposed struct {
	*proposer
	req       *requestpb.InternalRaftRequest
	proposal  *raftnode.Proposal
	result    <-chan apply.Result
	begin     time.Time
	applying  time.Time    // when this member began to apply it; zero if unknown
	seen      *appliedTerm // the last value of applied that was considered
	snapshots int          // number of snapshots installed before the request was proposed
}

// caller returns the context of the caller that waits for the request id of the member proposer. It
// returns nil if no caller on this member does. If the response has no budget share, it returns the
// background context. An id is unique only among the requests of one member.
func (p *proposer) caller(proposer, id uint64) context.Context {
	if proposer != p.member || !p.waits.IsRegistered(id) {
		return nil
	}
	if ctx, ok := p.limited.Load(id); ok {
		return ctx.(context.Context)
	}
	return context.Background()
}

// enqueue proposes a request and returns without waiting for the result. The caller must call wait.
// ctx may contain the budget share of the response.
func (p *proposer) enqueue(ctx context.Context, req *requestpb.InternalRaftRequest, later bool) (*proposed, error) {
	if err := p.withdrawal.Err(); err != nil {
		return nil, err
	}
	select {
	case <-p.gone: // the leader ignores this member, so clients may safely repeat the request elsewhere
		return nil, errs.ErrNoLeader
	default:
	}
	lag := uint64(maxApplyLag)
	if p.priorityRevoke && (req.LeaseRevoke != nil || req.LeaseExpiry != nil) {
		lag = maxRevokeLag
	}
	if st := p.raft.Status(); st.Commit > st.Applied+lag {
		return nil, errs.ErrTooManyRequests
	}
	if req.Header == nil {
		req.Header = &requestpb.RequestHeader{}
	}
	req.Header.ID, req.Header.Proposer = p.ids.Next(), p.member
	setCaller(ctx, req.Header)
	w := &proposed{proposer: p, req: req, begin: time.Now()}
	if budget.FromContext(ctx) != nil {
		p.limited.Store(req.Header.ID, ctx)
	}
	w.result = p.waits.Register(req.Header.ID)
	if err := w.submit(later); err != nil {
		w.cancel()
		return nil, err
	}
	return w, nil
}

// setCaller writes the caller of ctx into the header of a request.
func setCaller(ctx context.Context, h *requestpb.RequestHeader) {
	caller := auth.FromContext(ctx)
	h.Username, h.AuthRevision = caller.User, caller.Revision
	h.ByMember = caller.Member || h.LeaseTerm != 0 // only leaders set LeaseTerm
}

// submit proposes the request, for the first time or again.
func (w *proposed) submit(later bool) error {
	data, err := w.req.MarshalVT()
	if err != nil {
		return err
	}
	if len(data) > w.maxBytes && len(data)-identityBytes(w.req.Header) > w.maxBytes {
		return errs.ErrRequestTooLarge
	}
	w.seen = w.applied.Load() // loaded before Propose, so that no later change is missed
	w.snapshots = w.seen.snapshots
	w.proposal = &raftnode.Proposal{Data: data, Later: later}
	return proposeErr(w.raft.Propose(w.proposal))
}

// wait returns the result of the request. It must be called exactly once.
func (w *proposed) wait(ctx context.Context) (any, error) {
	w.metrics.proposalsPending.Inc()
	defer w.metrics.proposalsPending.Dec()
	begin := time.Now()
	if over, ok := w.lullSince(w.seen); ok {
		select {
		case r := <-w.result:
			w.applying = r.Begin
			return r.Response, r.Err
		case <-ctx.Done():
		case <-over:
		}
	}
	timeout := time.NewTimer(w.timeout - time.Since(begin))
	defer timeout.Stop()
	err := ctx.Err()
	if err == nil && len(w.result) == 0 {
		err = w.recall() // the lull may have ended for that reason
	}
	for err == nil {
		select {
		case r := <-w.result:
			w.applying = r.Begin
			return r.Response, r.Err
		case <-w.seen.next:
			w.seen = w.applied.Load()
			select {
			case r := <-w.result: // the result arrived just before
				w.applying = r.Begin
				return r.Response, r.Err
			default:
				err = w.reconsider(w.proposal.Term())
			}
		case <-w.withdrawal.Wakeup():
			err = w.recall()
		case <-ctx.Done():
			err = ctx.Err()
		case <-timeout.C:
			err = w.timedOut(w.begin)
		case <-w.ending:
			err = errs.ErrStopped
		}
	}
	w.raft.Withdraw(w.proposal)
	w.cancel()
	return nil, err
}

// recall returns the refusal of a withdrawn member if Raft has not seen the request, so that the client can repeat it
// elsewhere. Otherwise the request goes on waiting for a hanging disk, but not at a member that stands aside.
func (w *proposed) recall() error {
	switch refusal := w.withdrawal.Err(); {
	case refusal != nil && w.raft.Recall(w.proposal):
		return refusal
	case w.withdrawal.State().Aside != "":
		return w.timedOut(w.begin)
	}
	return nil
}

// reconsider proposes the request again if it was lost with a leader. term is the term that its
// proposal is bound to. There is no result, although the results of all entries up to one of
// w.seen.term have been returned.
func (w *proposed) reconsider(term uint64) error {
	switch {
	case term == 0: // Raft has not accepted it yet
		w.snapshots = w.seen.snapshots
		return nil
	case term >= w.seen.term: // it may still be applied
		return nil
	case w.snapshots != w.seen.snapshots: // the snapshot may contain its effect
		return w.timedOut(w.begin)
	case w.noRetry:
		return w.timedOut(w.begin)
	}
	return w.submit(false)
}

func (w *proposed) cancel() {
	w.waits.Cancel(w.req.Header.ID)
	w.metrics.proposalsFailed.Inc()
}

// propose replicates a request and returns its result.
func (n *Node) propose(ctx context.Context, req *requestpb.InternalRaftRequest) (any, error) {
	return n.proposer.propose(ctx, req, false)
}

// timeoutError returns the error for a request that started at begin and has no result.
func (n *Node) timeoutError(begin time.Time) error {
	switch {
	case n.leadership.lostSince(begin):
		return errs.ErrTimeoutDueToLeaderFail
	case !n.members.QuorumConnected():
		return errs.ErrTimeoutDueToConnectionLost
	}
	return errs.ErrTimeout
}
