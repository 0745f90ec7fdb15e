package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/base/protocol"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/internal/forming/ownaddr"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/pkg/idutil"
	"github.com/coordd/coordd/pkg/schedule"
	"github.com/coordd/coordd/pkg/wait"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/access"
	"github.com/coordd/coordd/server/integrity"
	"github.com/coordd/coordd/server/internal/archiver"
	"github.com/coordd/coordd/server/internal/cluster/admission"
	"github.com/coordd/coordd/server/internal/cluster/boot"
	"github.com/coordd/coordd/server/internal/cluster/grayfailure"
	"github.com/coordd/coordd/server/internal/cluster/leadership"
	"github.com/coordd/coordd/server/internal/cluster/transfer"
	"github.com/coordd/coordd/server/internal/data/scrub"
	"github.com/coordd/coordd/server/internal/data/space"
	"github.com/coordd/coordd/server/internal/health"
	"github.com/coordd/coordd/server/internal/observe/stall"
	"github.com/coordd/coordd/server/internal/request/applyloop"
	"github.com/coordd/coordd/server/internal/request/compat"
	"github.com/coordd/coordd/server/internal/request/cost"
	"github.com/coordd/coordd/server/internal/request/futurerev"
	"github.com/coordd/coordd/server/internal/request/proposal"
	"github.com/coordd/coordd/server/internal/request/readindex"
	"github.com/coordd/coordd/server/internal/request/wallclock"
	"github.com/coordd/coordd/server/lessor"
	"github.com/coordd/coordd/server/membership"
	"github.com/coordd/coordd/watch"
)

// Node is a running member. Any goroutine may call its methods.
type Node struct {
	*Keys
	*Contents
	*defragmenter
	*authorizer
	*Members

	cfg       Config
	lg        *zap.Logger
	id        uint64
	clusterID uint64
	started   time.Time
	metrics   *metrics
	data      *applyloop.State

	store     *boot.Storage
	place     *admission.Place
	raft      *raftnode.Node
	transport Transport
	routes    compat.Links // of transport
	hub       *watch.Hub
	leases    *lessor.Lessor
	access    *access.Access
	proposer  *proposal.Proposer
	members   *membership.Membership
	versions  *membership.Versions
	applier   *applyloop.Loop
	jobs      *schedule.Queue // background jobs that wait for the disk
	snapshots *snapshots
	scrubber  *scrub.Scrubber
	space     *space.Quota
	checker   *integrity.Checker
	archiver  *archiver.Archiver // nil without an archive

	disks      *stall.Guard
	withdrawal *health.Withdrawal
	monitor    *health.Monitor
	lag        health.LagProbe
	clock      *wallclock.Clock
	reporting  reporting

	ids        *idutil.Generator
	waits      *wait.Wait[apply.Result] // callers of proposals, by request id
	reads      *readindex.Indexer
	leadership *leadership.Tracker
	handover   *leadership.Handover
	failover   *admission.Failover
	fitness    *grayfailure.Judge

	group  *errgroup.Group
	ending chan struct{} // closed when the node begins to stop
	done   chan struct{} // closed when the node has stopped
	cancel context.CancelFunc
	close  sync.Once
	err    error // the error that stopped the node; valid when done is closed
}

// Open starts a member. It opens or creates the data directory, connects to the other members and
// starts all goroutines. It does not wait for a leader, see Ready. ctx is only for Open. The caller
// must call Close. Close closes the peer listeners, and so does Open if it fails.
func Open(ctx context.Context, cfg Config) (_ *Node, err error) {
	defer func() {
		if err != nil {
			for _, ln := range cfg.PeerListeners {
				_ = ln.Close() // may be closed already
			}
		}
	}()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg, disks := cfg.anchored().withDefaults().watchDisks()
	cfg = cfg.withNetwork()
	cfg.guesser = ownaddr.FromContext(ctx)
	m, reg := newMetrics(cfg.Registerer)
	store, err := openStorage(ctx, cfg, m)
	if err != nil {
		return nil, err
	}
	n, err := newNode(cfg, store, m, disks)
	if err == nil {
		err = n.assemble(ctx, reg)
	}
	if err != nil {
		return nil, errors.Join(err, n.closeParts())
	}
	n.start()
	if cfg.InitialCheck {
		if err := n.checker.Initial(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	return n, nil
}

// newNode creates the parts that need only the opened files. It returns the node also with an error, for closeParts.
func newNode(cfg Config, store *boot.Storage, m *metrics, disks *stall.Guard) (_ *Node, err error) {
	now := time.Now()
	n := &Node{
		cfg:        cfg,
		lg:         cfg.Logger,
		id:         store.Meta.MemberID,
		clusterID:  store.Meta.ClusterID,
		started:    now,
		metrics:    m,
		store:      store,
		ids:        idutil.New(uint16(store.Meta.MemberID), now),
		data:       applyloop.NewState(store.Machine, store.Meta.MemberID),
		waits:      wait.New[apply.Result](),
		leadership: leadership.NewTracker(),
		jobs:       schedule.New(backgroundJobs),
		ending:     make(chan struct{}),
		done:       make(chan struct{}),
	}
	n.lg = withMemberNames(cfg, n.id, n.data.Members)
	n.clock = &wallclock.Clock{Own: cfg.WallClock, Describe: n.Describe, Logger: n.lg}
	n.disks, n.withdrawal = disks, health.NewWithdrawal(n.presence)
	if n.place, err = n.newPlace(); err != nil {
		return n, err
	}
	n.reporting.samples.Take = n.sample
	n.reporting.samples.Every = cfg.tuning.sample
	n.Contents = &Contents{data: n.data, header: n.Header, metrics: m}
	n.proposer = &proposal.Proposer{
		Member:         n.id,
		IDs:            n.ids,
		Waits:          n.waits,
		MaxBytes:       int(cfg.MaxRequestBytes),
		Timeout:        cfg.requestTimeout(),
		TimedOut:       n.timeoutError,
		Ending:         n.ending,
		Gone:           n.place.Gone(),
		Trusted:        n.data.Trusted,
		Withdrawal:     n.withdrawal,
		NoRetry:        cfg.NoWriteRetry,
		PriorityRevoke: cfg.PriorityRevoke,
		Applied:        n.data.AppliedIndex,
		Waiting:        m.proposalsPending,
		Failed:         m.proposalsFailed,
		Observe:        m.request.observeRequest,
	}
	n.scrubber = &scrub.Scrubber{
		Data:      n.data,
		Intervals: cfg.tuning.scrub,
		Pacer:     cfg.pacer,
		Logger:    n.lg,
	}
	n.snapshots = &snapshots{
		data:   n.data,
		files:  store.Snaps,
		saved:  m.disk.snapSave,
		commit: func() uint64 { return n.raft.Status().Commit },
		settle: func(index uint64) { n.applier.SettleSnapshot(index) },
		pace:   transfer.NewPacer(cfg.pacer, cfg.SnapshotRate, leaderView{n}.IsSelf),
	}
	n.space, n.defragmenter = n.newQuota(), n.newDefragmenter()
	n.authorizer = &authorizer{
		data:   n.data,
		leader: n.Leader,
		wait:   func(ctx context.Context) error { return n.reads.Wait(ctx) },
	}
	n.proposer.Begin(store.Machine.Position().Term)
	return n, nil
}

var (
	_ compat.Node      = (*Node)(nil)
	_ compat.Owners    = (*Leases)(nil)
	_ compat.Passwords = (*access.Access)(nil)
	_ compat.Transport = (*peer.Transport)(nil)
)

// assemble creates the parts that use each other.
func (n *Node) assemble(ctx context.Context, reg *registry) (err error) {
	n.hub = watch.New(n.store.Machine.KV, watch.Options{
		KeepRows:         true,
		ProgressInterval: n.cfg.WatchProgressInterval,
		FragmentBytes:    int(n.cfg.MaxRequestBytes) + protocol.RequestOverhead,
		MayWatch:         n.mayWatch,
		Explain:          n.data.ClientError,
		Logger:           n.lg,
	})
	n.failover = n.newFailover(reg)
	if n.transport, err = n.cfg.network.newTransport(n.peerConfig()); err != nil {
		return err
	}
	n.routes = compat.OfTransport(n.transport)
	if n.leases, err = newLessor(n); err != nil {
		return fmt.Errorf("server: register metrics of leases: %w (each node in a program needs its own registerer)", err)
	}
	if n.access, err = access.New(access.Options{
		Member:     accessMember{n},
		Tokens:     n.cfg.AuthToken,
		TokenTTL:   n.cfg.AuthTokenTTL,
		BcryptCost: n.cfg.BcryptCost,
		CertUsers:  n.cfg.CertUsers,
		Replayed:   n.store.Start.Index + uint64(len(n.store.Start.Entries)),
		Logger:     n.lg,
	}); err != nil {
		return err
	}
	n.raft, err = raftnode.New(n.cfg.fitRaft(raftnode.Config{
		ID:             n.id,
		ElectionTicks:  n.cfg.ElectionTicks,
		HeartbeatTicks: 1,
		PreVote:        n.cfg.PreVote,
		CheckQuorum:    true,
		CatchUpEntries: n.cfg.CatchUpEntries,
		Log:            n.store.Log,
		Start:          n.store.Start,
		HoldWhileDown:  n.cfg.holdsWhileDown(),
		DataBytes:      n.dataBytes,
		Spare:          n.space.Reserve.Spare,
		DownMargin:     space.DownMargin,
		ReaderBytes:    n.cfg.Archive.heldBytes(),
		Send:           n.send,
		Snapshot:       n.snapshots.latest,
		OnRead:         func(id, index uint64) { n.reads.Answer(id, index) },
		OnLeader:       n.onLeader,
		OnAppend:       n.appended,
		OnCommit:       n.place.Keeper.Commit,
		Floor:          n.place.Keeper.Floor,
		Defer:          n.leases.Deferred,
		Logger:         n.lg.Named("raft"),
		OnFailure:      func() { n.cancel() },
		Stamp:          stamps(n.data, n.leases, n.clock.Now),
		Bystander:      n.IsReplica,
	}))
	if err != nil {
		return err
	}
	n.proposer.Raft = n.raft
	n.store.Start.Entries = nil
	n.reads = readindex.New(readindex.Options{
		Ask:           n.raft.ReadIndex,
		IDs:           n.ids,
		LeaderChanged: n.leadership.Changed,
		Applied:       n.data.Applied(),
		Timeout:       n.cfg.requestTimeout(),
		Ending:        n.ending,
		Withdrawal:    n.withdrawal,
		Slow:          n.metrics.readIndexSlow,
		Failed:        n.metrics.readIndexFailed,
		Shared:        n.metrics.batches.reads,
	})
	n.Keys = n.newKeys()
	n.members = membership.New(membership.Options{
		ID:         n.id,
		Name:       n.cfg.Name,
		ClientURLs: n.place.ClientURLs(),
		Version:    n.cfg.release().Release(),
		State:      n.data.Members,
		Revision:   n.data.Revision,
		Begun:      n.data.Applied().Wait(raftnode.FoundingIndex + 1),
		Log:        replicatedLog{n},
		Peers:      n.transport,
		Timeout:    n.cfg.requestTimeout(),
		Pause:      n.cfg.Tick,
		Logger:     n.lg,
		Prepare:    accessMember{n}.prepareCluster,
	})
	n.Members = newMembers(n)
	n.place.Connect(admission.Parts{
		Raft:     n.raft,
		Peers:    n.transport,
		Reversed: n.routes.Reversed,
		Members:  n.members,
		Update:   n.MemberUpdate,
	})
	n.versions = &membership.Versions{
		Membership: n.members,
		Own:        n.cfg.release(),
		Informant:  n.transport,
		IsLeader:   leaderView{n}.IsSelf,
		Interval:   n.cfg.VersionInterval,
		Accepted:   n.cfg.acceptedLevel(),
	}
	n.fitness, n.reporting.handshakes = n.newJudge(), n.newHandshakes()
	n.handover = &leadership.Handover{
		Raft:            n.raft,
		Tracker:         n.leadership,
		Leases:          n.leases,
		Confirm:         n.reads.Wait,
		Member:          n.members.Get,
		QuorumConnected: n.members.QuorumConnected,
		ConnectedTo:     n.place.Connected,
		Rank:            n.rank,
		ElectionTimeout: n.cfg.electionTimeout(),
		Ending:          n.ending,
		Logger:          n.lg,
	}
	n.monitor, n.disks.Relieve = n.newMonitor(), n.newRelief().Relieve
	n.applier = n.newApplier()
	n.Contents.loop = n.applier
	n.checker, n.archiver = n.newChecker(), n.newArchiver()
	return registerNode(reg, n)
}

func (n *Node) newKeys() *Keys {
	return &Keys{
		data:       n.data,
		authorizer: n.authorizer,
		reads:      n.reads,
		proposer:   n.proposer,
		space:      n.space,
		contents:   n.Contents,
		metrics:    n.metrics,
		withdrawal: n.withdrawal,
		room:       n.cfg.OutcomeBytes,
		ahead:      &futurerev.Detector{},
		limiter:    new(cost.Turns),
		maxTxnKeys: int64(n.cfg.MaxTxnKeys),
		counter:    newQuotaCounter(n),
		times: &leaseTimes{
			minTTL:   func() int64 { return n.leases.MinTTL() },
			namesDue: sync.OnceValue(func() time.Time { return time.Now().Add(levelTimeout) }),
		},
	}
}

// start starts all goroutines. The first error of one of them stops the node.
func (n *Node) start() {
	ctx, cancel := context.WithCancel(wakeup.InStep(context.Background()))
	n.cancel = cancel
	n.group, ctx = errgroup.WithContext(ctx)
	runs := n.beginRun()
	n.members.UpdatePeers()
	n.monitor.Announce()
	n.transport.Start()
	for _, ln := range n.cfg.PeerListeners {
		n.group.Go(func() error { return n.transport.Serve(ln) }) // returns when the transport is closed
	}
	for _, loop := range append(n.place.Loops(),
		n.tickLoop, n.applier.Run, n.jobs.Run, n.reads.Run, n.leases.Run, n.members.Publish, n.space.Run,
		n.checker.Run, n.checker.RunRows, n.repairer().Run, n.scrubber.Run, n.defrag.Run, n.compactHistory, n.counter.Run, n.backUp, n.endEpochs,
		n.Members.changes.Run, n.versions.Run, n.disks.Run, n.monitor.Run, n.versions.RunLevels, n.reporting.samples.Run,
		n.failover.Run, n.detectClientsAhead, n.followCatchUps, n.proposer.RunLulls, n.runArchiver, n.fitness.Run, n.probeLag, n.compareClocks,
		n.reporting.handshakes.Run, n.followOldFiles, n.invite, n.followFormerReplicas,
	) {
		n.group.Go(func() error { return loop(ctx) })
	}
	go func() { // ends with the group
		<-ctx.Done()
		close(n.ending)
		closed := n.transport.Close()
		err := n.group.Wait()
		if n.leaving.Load() && n.Removed() {
			err = nil
		}
		runs.End(err == nil)
		n.err = errors.Join(err, closed, n.closeParts())
		if err != nil {
			n.lg.Error("member stopped", zap.Error(err))
		}
		close(n.done)
	}()
}

// replicatedLog implements [membership.Log].
type replicatedLog struct{ *Node }

func (l replicatedLog) Propose(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	return l.propose(auth.AsMember(ctx), r)
}

// tickLoop advances Raft's time by a tick per interval until ctx ends.
func (n *Node) tickLoop(ctx context.Context) error {
	for next := wakeup.Ticker(ctx, n.cfg.Tick, nil, nil); next(); {
		n.raft.Tick()
	}
	return nil
}

// closeParts closes the parts after all goroutines have ended.
func (n *Node) closeParts() error {
	var errs []error
	if n.transport != nil {
		errs = append(errs, n.transport.Close()) // may be closed already
	}
	if n.hub != nil {
		n.hub.Close()
	}
	errs = append(errs, n.data.Close())
	n.store.Machine = nil // n.data has closed it
	return errors.Join(append(errs, n.store.Close())...)
}

// Close stops the node and returns when all goroutines have ended. If this member is the leader, it
// first transfers the leadership. The error is that of Err. Further calls return the same.
func (n *Node) Close() error {
	n.close.Do(func() {
		n.flushArchive()
		if len(n.data.Members().ConfState().GetVoters()) > 1 {
			n.handover.Retire()
		}
		n.handover.SaveTTLs()
		n.cancel()
	})
	<-n.done
	return n.err
}

// Ready returns a channel that is closed when this member can serve requests: the cluster has a
// leader, this member's name and URLs are published, and it has its vote if it was added as a voter. Until then,
// the errors of Status have the reason. That may need an operator, see Health.
func (n *Node) Ready() <-chan struct{} { return n.monitor.Ready() }

// Ending returns a channel that is closed when the node begins to stop.
func (n *Node) Ending() <-chan struct{} { return n.ending }

// Done returns a channel that is closed when the node has stopped, by Close or because of an error.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that stopped the node. It is nil before Done is closed, and if Close
// stopped the node without an error.
func (n *Node) Err() error {
	select {
	case <-n.done:
		return n.err
	default:
		return nil
	}
}

// ID returns the id of this member.
func (n *Node) ID() uint64 { return n.id }

// ClusterID returns the id of the cluster.
func (n *Node) ClusterID() uint64 { return n.clusterID }

// Leader returns the id of the current leader, or 0 if there is none. A member that stands aside, or that the others
// have relieved because its disk hangs, knows none.
func (n *Node) Leader() uint64 {
	if n.presence().Withdrawn() != "" {
		return 0
	}
	return n.raft.Status().Leader
}

// AwaitLeader is like [Node.Leader], but waits for the end of a handover or a quick election, for at most one election
// timeout. It does not wait if no leader has answered for that long already.
func (n *Node) AwaitLeader(ctx context.Context) uint64 {
	if leader := n.Leader(); leader != 0 {
		return leader
	}
	if silence, _ := n.raft.Silence(); silence == 0 {
		n.handover.Await(ctx)
	}
	return n.Leader()
}

// MoveLeader transfers the leadership to the voter target, and returns when target is the leader.
// It returns errs.ErrNotLeader if this member is not the leader.
func (n *Node) MoveLeader(ctx context.Context, target uint64) error {
	return n.handover.MoveLeader(ctx, target)
}

// Term returns the current Raft term.
func (n *Node) Term() uint64 { return n.raft.Status().Term }

// Revision returns the published revision of the store.
func (n *Node) Revision() int64 { return n.data.Revision() }

// IsLearner reports whether this member has no vote.
func (n *Node) IsLearner() bool { return n.members.IsLearner() }

// Hub returns the watch hub.
func (n *Node) Hub() *watch.Hub { return n.hub }

// Leases returns the leases for callers of this member.
func (n *Node) Leases() *Leases {
	return &Leases{
		Lessor:     n.leases,
		keys:       n.Keys,
		authorizer: n.authorizer,
		withdrawal: n.withdrawal,
	}
}

// ElectionTimeout returns the time without a message of the leader after which an election starts.
func (n *Node) ElectionTimeout() time.Duration { return n.cfg.electionTimeout() }

// MaxRequestBytes returns the maximum size of an encoded request.
func (n *Node) MaxRequestBytes() uint { return n.cfg.MaxRequestBytes }

// Header returns a response header with the given revision, or the current one if revision is 0.
func (n *Node) Header(revision int64) *rpcpb.ResponseHeader {
	if revision == 0 {
		revision = n.Revision()
	}
	return &rpcpb.ResponseHeader{
		ClusterId: n.clusterID,
		MemberId:  n.id,
		Revision:  revision,
		RaftTerm:  n.Term(),
		LeaderId:  n.Leader(),
	}
}

// onLeader is called by the drive loop after each change of the leader or term.
func (n *Node) onLeader(leader, term uint64, isSelf bool) {
	n.leadership.Set(leader, term, time.Now())
	n.fitness.NoteLeader(leader, term)
	n.monitor.AnnounceLeader(leader)
	if leader != 0 {
		n.place.NoteLeader()
		n.metrics.leaderChanges.Inc()
	}
	n.leases.NoteLeader()
	if !isSelf {
		n.leases.Demote()
	}
	n.lg.Info("leader changed", zap.Stringer("leader", member.ID(leader)), zap.Uint64("term", term), zap.Bool("is-self", isSelf))
}

// propose replicates a request and returns its result.
func (n *Node) propose(ctx context.Context, req *requestpb.InternalRaftRequest) (any, error) {
	return n.proposer.Propose(ctx, req, false)
}

// timeoutError returns the error for a request that started at begin and has no result.
func (n *Node) timeoutError(begin time.Time) error {
	switch {
	case n.leadership.LostSince(begin):
		return errs.ErrTimeoutDueToLeaderFail
	case !n.members.QuorumConnected():
		return errs.ErrTimeoutDueToConnectionLost
	}
	return errs.ErrTimeout
}

// observeSeconds returns a function that adds durations to h.
func observeSeconds(h prometheus.Histogram) func(time.Duration) {
	return func(d time.Duration) { h.Observe(d.Seconds()) }
}
