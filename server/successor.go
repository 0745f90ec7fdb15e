package server

// This file has what a member does for those of the cluster whose place its own has taken.

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
	"github.com/coordd/coordd/server/founding"
)

// silentReplicaReported is the time after a restore or recovery for which a former replica that does not answer is
// reported.
const silentReplicaReported = 24 * time.Hour

// inviteMissingVoters invites the voters that an unfinished rebuild still lacks. If the cluster had grown, their
// settings may list only each other, and they would bootstrap an empty cluster. It ends when the rebuild is finished,
// also by the command member remove --missing, or when it is too old, see [restored.Invited].
func (n *Node) inviteMissingVoters(ctx context.Context) error {
	if !n.awaitInviting(ctx) {
		return nil
	}
	for ctx.Err() == nil {
		missing := map[string]ask.Address{}
		for _, url := range n.invitedVoters() {
			missing[url] = ask.Address{URL: url}
		}
		if len(missing) == 0 {
			break
		}
		n.invite(ctx, missing)
	}
	return nil
}

// invitedVoters returns the peer URLs of the missing voters that this member claims for its cluster.
func (n *Node) invitedVoters() []string {
	return restored.Invited(n.describeRebuild(), n.admitter.Advertised(), time.Now())
}

// inviteToReplica invites the addresses of the predecessor and those in the settings, if the cluster has begun on this
// member, in the place of a replica. The others do not know that address. It ends when they can find this cluster at
// the addresses in the settings, and stores that end, because the old addresses may later belong to strangers.
func (n *Node) inviteToReplica(ctx context.Context) error {
	if !splitbrain.Inviting(n.cfg.FS, n.cfg.dir().Member()) || !n.awaitInviting(ctx) {
		return nil
	}
	self := n.admitter.Advertised()
	predecessor := n.admitter.Detector.Info().Predecessor
	if !splitbrain.ReplacesReplica(predecessor, self) {
		return nil
	}
	former := map[string]ask.Address{}
	for _, m := range predecessor.GetMembers() {
		for _, url := range m.PeerURLs {
			former[url] = ask.Address{URL: url}
		}
	}
	joins := len(n.cfg.Join) > 0
	for {
		listed := n.listed(ctx)
		listsNoOther := !joins && len(listed.addresses) <= 1
		if ctx.Err() != nil || listsNoOther {
			return nil // the next start decides again
		}
		all := maps.Clone(former)
		maps.Copy(all, listed.addresses)
		// An operator who puts this member into Config.Join ends the invitations.
		_, listsSelf := listed.addresses[self[0]]
		if joins && listsSelf || n.holdsMost(listed, nil) || n.holdsMost(listed, n.invite(ctx, all)) {
			n.endInvitations()
			return nil
		}
	}
}

// holdsMost reports whether most of the listed addresses belong to this cluster. answered has the names of those that
// have answered for it, which also shows members that the settings know by another name.
func (n *Node) holdsMost(listed listedAddresses, answered []string) bool {
	members := n.data.Members().Members()
	ours := 0
	for name, address := range listed.addresses {
		startedThere := func(m *member.Member) bool { return m.Started() && slices.Contains(m.PeerURLs, address.URL) }
		if slices.ContainsFunc(members, startedThere) || slices.Contains(answered, name) {
			ours++
		}
	}
	return 2*ours > len(listed.addresses)+listed.unresolved
}

// endInvitations stores the end of [Node.inviteToReplica].
func (n *Node) endInvitations() {
	if err := splitbrain.EndInvitations(n.cfg.FS, n.cfg.dir().Member()); err != nil {
		n.lg.Warn("cannot store the end of this member's invitations, so its next start may resume them", zap.Error(err))
		return
	}
	n.lg.Info("this member no longer invites the former voters")
}

// awaitInviting waits until this member is ready, and reports whether it can invite others.
func (n *Node) awaitInviting(ctx context.Context) bool {
	select {
	case <-n.members.Ready():
		return len(n.admitter.Advertised()) > 0
	case <-ctx.Done():
		return false
	}
}

// invite asks members without data at the given addresses to join this cluster instead of bootstrapping another one. It
// does so for two election timeouts, and returns the names of the addresses that belong to this cluster.
func (n *Node) invite(ctx context.Context, to map[string]ask.Address) (ours []string) {
	invitation := &peerpb.FoundRequest{InviterUrls: n.admitter.Advertised()}
	repeat := func(ctx context.Context, name string) (joined bool, err error) {
		// Initial members listen for only a few ticks before they bootstrap.
		for ; err == nil; err = backoff.Sleep(ctx, n.cfg.Tick) {
			answer, _ := n.cfg.network.Found(ctx, to[name], invitation)
			// After --force-new-cluster, the old members still answer with this cluster's id.
			if answer.GetClusterId() == n.clusterID && n.members.Get(answer.GetMember().GetId()) != nil {
				<-ctx.Done()
				return true, nil
			}
		}
		return false, nil
	}
	for _, a := range ask.All(ctx, 2*n.cfg.electionTimeout(), slices.Collect(maps.Keys(to)), repeat) {
		if a.Value {
			ours = append(ours, a.To)
		}
	}
	return ours
}

// listedAddresses are the addresses of members in the settings.
type listedAddresses struct {
	addresses  map[string]ask.Address // by their readable names
	unresolved int                    // the number of DNS names without an address
}

// listed returns the addresses in Config.Join, or else those in Config.InitialCluster.
func (n *Node) listed(ctx context.Context) listedAddresses {
	join := n.cfg.Join
	// An invalid list has no members.
	if initial, _ := member.ParseInitialCluster(n.cfg.InitialCluster, n.cfg.ClusterToken); len(join) == 0 {
		for _, m := range initial {
			join = append(join, m.PeerURLs...)
		}
	}
	listed := listedAddresses{addresses: map[string]ask.Address{}}
	for _, entry := range join {
		addresses := founding.Resolve(ctx, founding.Config{
			PeerURLs:   n.admitter.Advertised(),
			Join:       []string{entry},
			LookupHost: n.cfg.LookupHost,
			Timeout:    n.cfg.requestTimeout(),
		})
		if len(addresses) == 0 {
			listed.unresolved++
		}
		maps.Copy(listed.addresses, addresses)
	}
	return listed
}

// followFormerReplicas adds the replicas of the predecessor to the reports, until none is left behind.
func (n *Node) followFormerReplicas(ctx context.Context) error {
	former, err := restored.ReadReplicas(n.cfg.FS, n.cfg.dir().Member())
	if err != nil {
		n.lg.Warn("cannot read which read replicas the earlier cluster had", zap.Error(err))
	}
	for len(former.Members) > 0 {
		var left []*coorddpb.FormerReplica
		askInfo := func(ctx context.Context, m *member.Member) (*peerpb.InfoResponse, error) {
			return n.cfg.network.Info(ctx, ask.Address{URL: m.PeerURLs[0]}, &peerpb.InfoRequest{})
		}
		for _, a := range ask.All(ctx, 2*n.cfg.electionTimeout(), former.Members, askInfo) {
			runs := a.Err == nil && a.Value.MemberId == uint64(a.To.ID)
			if r := (&coorddpb.FormerReplica{Name: a.To.Name, PeerUrls: a.To.PeerURLs, Runs: runs}); runs ||
				a.Err != nil && time.Since(former.Since) < silentReplicaReported && !n.hasMemberLike(r) {
				left = append(left, r)
			}
		}
		if n.reporting.leftBehind.Store(&left); len(left) == 0 || backoff.Sleep(ctx, n.cfg.electionTimeout()) != nil {
			break
		}
	}
	return nil
}

// hasMemberLike reports whether a member has the name or the address of a former replica.
func (n *Node) hasMemberLike(r *coorddpb.FormerReplica) bool {
	return slices.ContainsFunc(n.data.Members().Members(), func(m *member.Member) bool {
		return slices.Contains(m.PeerURLs, r.PeerUrls[0]) || m.Name == r.Name && r.Name != ""
	})
}
