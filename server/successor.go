package server

// This file has what a member does for those of the cluster whose place its own has taken.

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
	"github.com/coordd/coordd/server/founding"
)

// silentReplicaReported is the time after a restore or recovery for which a former replica that does not answer is
// reported.
const silentReplicaReported = 24 * time.Hour

// invite calls the addresses of the predecessor and those in the settings, so that members without data join this
// cluster instead of founding another one. Only a member in the place of a replica does that, since the others do not
// know its address. It ends when they can find this cluster at the addresses in the settings. Later, the old addresses
// may belong to strangers.
func (n *Node) invite(ctx context.Context) error {
	select {
	case <-n.members.Ready():
	case <-ctx.Done():
		return nil
	}
	former, wasReplica := map[string]founding.Address{}, false
	for _, m := range n.admitter.Detector.Info().Predecessor.GetMembers() {
		for _, url := range m.PeerURLs { // a copy at other addresses has none
			former[url] = founding.Address{URL: url}
			wasReplica = wasReplica || m.IsLearner && slices.Contains(n.admitter.Advertised(), url)
		}
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	for n.cfg.network.forms && wasReplica && len(n.admitter.Advertised()) > 0 && ctx.Err() == nil {
		r, listed, all := &peerpb.FoundRequest{InviterUrls: n.admitter.Advertised()}, n.listed(ctx), maps.Clone(former)
		if maps.Copy(all, listed); len(listed) <= 1 && len(n.cfg.Join) == 0 { // the settings name no other member
			return nil
		}
		if len(n.cfg.Join) > 0 && listed[r.InviterUrls[0]].URL != "" { // an operator has put it there
			return nil
		}
		var ours atomic.Int64
		ask.All(ctx, 2*n.cfg.electionTimeout(), slices.Collect(maps.Keys(all)),
			func(ctx context.Context, name string) (none struct{}, err error) {
				for ; err == nil; err = backoff.Sleep(ctx, n.cfg.Tick) { // founders listen for only a few ticks
					if a, _ := n.cfg.network.Found(ctx, ask.Address(all[name]), r); a.GetClusterId() != n.clusterID {
						continue
					}
					if listed[name].URL != "" && 2*int(ours.Add(1)) > len(listed) {
						end()
					}
					<-ctx.Done()
				}
				return none, nil
			})
	}
	return nil
}

// listed returns the addresses in Config.Join, or else those in Config.InitialCluster, by their readable names.
func (n *Node) listed(ctx context.Context) map[string]founding.Address {
	join := n.cfg.Join
	// An invalid list has no members.
	if initial, _ := member.ParseInitialCluster(n.cfg.InitialCluster, n.cfg.ClusterToken); len(join) == 0 {
		for _, m := range initial {
			join = append(join, m.PeerURLs...)
		}
	}
	return founding.Resolve(ctx, founding.Config{
		PeerURLs:   n.admitter.Advertised(),
		Join:       join,
		LookupHost: n.cfg.LookupHost,
		Timeout:    n.cfg.requestTimeout(),
	})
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
			return n.cfg.network.infos.Info(ctx, ask.Address{URL: m.PeerURLs[0]}, &peerpb.InfoRequest{})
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
