package server

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/ask"
	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/founding"
	"github.com/coordd/coordd/server/internal/boot"
)

// place is what a member knows about its place in the cluster. This file connects package standing with the member.
type place struct {
	fresh         bool // at the start, the WAL had no entries and at most a vote
	written       bool // at the start, the WAL had changes by clients
	origin        boot.Origin
	keeper        *standing.Keeper
	ofEtcd        sync.Map      // ids of the members whose last answer showed data of etcd
	readyRevision atomic.Int64  // the revision when this member became ready, or 0
	gone          chan struct{} // closed when this member has applied its own removal

	advertised   atomic.Pointer[addresses]
	readvertised chan struct{} // holds a token if advertised has changed
}

// newPlace returns the place of n at its start. n.store and n.data must be set.
func newPlace(n *Node) *place {
	p := &place{
		fresh: n.store.Start.Fresh(), written: slices.ContainsFunc(n.store.Start.Entries, byClient), origin: boot.NewOrigin(n.data, n.store),
		gone: make(chan struct{}), readvertised: make(chan struct{}, 1),
	}
	p.advertised.Store(newAddresses(n.cfg.PeerURLs, n.cfg.ClientURLs))
	return p
}

// byClient reports whether an entry may be the first change of an empty cluster by a client.
func byClient(e *raftpb.Entry) bool {
	r := new(requestpb.InternalRaftRequest)
	return e.GetType() != raftpb.EntryNormal || r.UnmarshalVT(e.GetData()) != nil ||
		r.Put != nil || r.Txn != nil || r.LeaseGrant != nil || r.AuthUserAdd != nil || r.AuthRoleAdd != nil
}

// newKeeper returns the part that decides whether this member may take part.
func (n *Node) newKeeper() (*standing.Keeper, error) {
	start := n.store.Start
	committed := []*raftpb.Entry{{Index: &start.Index, Term: &start.Term}}
	for _, e := range start.Entries {
		if e.GetIndex() <= max(start.Applied, start.HardState.GetCommit()) {
			committed = append(committed, e)
		}
	}
	return standing.New(standing.Options{
		Name: n.cfg.Name, DataDir: n.cfg.DataDir, FS: n.cfg.FS, Dir: n.store.Dir,
		Fresh: n.fresh, OwnID: n.store.OwnID, Listens: n.cfg.network.listens, Committed: committed,
		Self: n.card, Quiet: n.quiet, Settled: n.settled, Configured: n.configured, Ask: n.ask,
		Found: n.found, Chosen: n.readvertise,
		Tick: n.cfg.Tick, ElectionTimeout: n.cfg.electionTimeout(), Logger: n.lg,
	})
}

// found lets the peer layer try the addresses at which other members have answered.
func (n *Node) found(urls map[uint64][]string) {
	if !n.cfg.KeepPeerURLs {
		n.members.Found(urls)
	}
}

// quiet returns how long all peer listeners have been waiting for their first connection.
func (n *Node) quiet() (least time.Duration) {
	for i, ln := range n.cfg.PeerListeners {
		if d := ln.(*transport.Relay).Quiet(); i == 0 || d < least {
			least = d
		}
	}
	return least
}

// placeLoops prepares the first election, and returns the loops that take and keep the place of this member. The node
// runs each on a goroutine of its own, and stops at the first error.
func (n *Node) placeLoops() []func(context.Context) error {
	// The configuration is not needed to restart a member, so an invalid list is no error.
	listed, _ := member.ParseInitialCluster(n.cfg.InitialCluster, n.cfg.ClusterToken)
	switch alone := len(n.data.Members().Members()) == 1; {
	case n.fresh:
	case alone && len(listed) > 1:
		n.lg.Warn("this member runs alone: its data directory contains a cluster without the other members that the configuration lists; "+
			"add them with coordd member add", zap.String("data-dir", n.cfg.DataDir), zap.String("initial-cluster", n.cfg.InitialCluster))
	case !alone && n.cfg.InitialTickAdvance:
		_ = n.raft.FastForward() // fails only if Raft has stopped
	}
	return []func(context.Context) error{n.keeper.Run, n.runRaft, n.firstElection, n.advertise}
}

// card returns what this member answers about itself, without the fields that the keeper adds.
func (n *Node) card() *peerpb.InfoResponse {
	st, set, ready := n.raft.Status(), n.data.Members(), n.readyRevision.Load()
	c := &peerpb.InfoResponse{
		ClusterId: n.clusterID, MemberId: n.id, Origin: n.origin.Get(), PeerUrls: n.advertised.Load().peer,
		Version: n.cfg.Version, ClusterVersion: n.ClusterVersion(),
		AppliedIndex: n.data.AppliedIndex(), Revision: n.Revision(), Changes: set.Changes(),
		Blank: st.Leader == 0 && st.Commit <= raftnode.FoundingIndex, Served: ready != 0,
	}
	c.Members, _ = n.members.List(context.Background(), false) // does not wait, and cannot fail
	if leader := n.Leader(); n.connected(leader) {             // a learner never forgets its leader
		c.Leader = leader
	}
	for _, id := range set.RemovedIDs() {
		c.Removed = append(c.Removed, uint64(id))
	}
	c.Idle = ready == 0 || ready == c.Revision
	c.Unused = !n.written && c.AppliedIndex >= raftnode.FoundingIndex && c.Changes == 0 && c.Revision <= 1 &&
		n.data.Leases().Len() == 0 && n.data.Users().Revision <= 1
	return c
}

// connected reports whether id is this member, or one to which it has a connection.
func (n *Node) connected(id uint64) bool {
	return id == n.id || id != 0 && !n.transport.ActiveSince(id).IsZero()
}

// settled reports whether this member has a leader and a connection to every member.
func (n *Node) settled() bool {
	return n.Leader() != 0 && !slices.ContainsFunc(n.data.Members().Members(), func(m *member.Member) bool { return !n.connected(uint64(m.ID)) })
}

// configured returns the addresses in Config.Join and Config.InitialCluster.
func (n *Node) configured(ctx context.Context) (all []standing.Address) {
	if len(n.cfg.Join) > 0 && len(n.cfg.PeerURLs) > 0 {
		for name, a := range founding.Resolve(ctx, founding.Config{
			PeerURLs: n.cfg.PeerURLs, Join: n.cfg.Join, LookupHost: n.cfg.LookupHost, Timeout: n.cfg.requestTimeout(),
		}) {
			all = append(all, standing.Address{URL: a.URL, Dial: a.Dial, Name: name})
		}
		return all
	}
	listed, _ := member.ParseInitialCluster(n.cfg.InitialCluster, n.cfg.ClusterToken) // see placeLoops
	for _, m := range listed {
		for _, url := range m.PeerURLs {
			if m.Name != n.cfg.Name {
				all = append(all, standing.Address{URL: url})
			}
		}
	}
	return all
}

// ask returns the card of the member at an address.
func (n *Node) ask(ctx context.Context, to standing.Address, r *peerpb.InfoRequest) (c *peerpb.InfoResponse, err error) {
	if to.URL == "" || to.Member != n.id && n.connected(to.Member) {
		c, err = n.transport.Info(ctx, to.Member, r)
	} else {
		c, err = n.cfg.network.Info(ctx, ask.Address{URL: to.URL, Dial: to.Dial}, r)
	}
	if err := n.noteEtcd(to.Member, c, err); err != nil {
		return nil, err
	}
	if c.Process == 0 {
		n.completeCard(ctx, c)
	}
	return c, nil
}

// completeCard adds what a release of level 1 does not answer, but shows by refusing a call: that it has removed
// this member, or has data of another origin.
func (n *Node) completeCard(ctx context.Context, c *peerpb.InfoResponse) {
	c.Served = c.Leader != 0
	if c.ClusterId != n.clusterID || n.connected(c.MemberId) {
		return
	}
	_, err := n.transport.Windows(ctx, c.MemberId, &peerpb.WindowsRequest{After: c.AppliedIndex})
	switch s := status.Convert(err); {
	case s.Code() == codes.PermissionDenied && !slices.ContainsFunc(c.Members, func(m *rpcpb.Member) bool { return m.ID == n.id }):
		c.Removed = []uint64{n.id}
	case s.Code() == codes.FailedPrecondition:
		if _, origins, ok := strings.Cut(s.Message(), "(origins "); ok {
			var own uint64
			_, _ = fmt.Sscanf(origins, "%x and %x", &own, &c.Origin) // otherwise the id of the cluster decides
		}
	}
}

// storeSnapshot stores the data file of the leader if it may replace that of this member.
func (n *Node) storeSnapshot(ctx context.Context, meta *raftpb.SnapshotMetadata, size int64, data io.Reader) error {
	if err := n.keeper.Vouch(ctx, n.Leader()); err != nil {
		return err
	}
	return n.snapshots.store(ctx, meta, size, data)
}

// fetchData is Transport.Data for a file that may replace that of this member.
func (n *Node) fetchData(ctx context.Context, leader uint64, r *peerpb.DataRequest, store func(*raftpb.SnapshotMetadata, int64, io.Reader) error) error {
	if err := n.keeper.Vouch(ctx, leader); err != nil {
		return err
	}
	return n.transport.Data(ctx, leader, r, store)
}
