package membership

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
)

// Survivor finds out whether the cluster of a member works without it. Only if it does not, the member
// may be turned into a cluster of its own.
type Survivor struct {
	ID, ClusterID   uint64
	Members         []*member.Member // all members of the cluster
	Network         ask.Network
	ElectionTimeout time.Duration
	// Pause is the time between two rounds of questions.
	Pause time.Duration
}

// Check returns an error if another member follows a leader. A member without a majority forgets its
// leader within two election timeouts, so Check asks again for that time. It also does while a majority
// answers without a leader, because that may be electing one.
func (s *Survivor) Check(ctx context.Context) error {
	for end := time.Now().Add(3 * s.ElectionTimeout); ; clock.Sleep(ctx, s.Pause) {
		follower, leader, majority := s.ask(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case follower == "" && (!majority || time.Now().After(end)):
			return nil
		case follower != "" && time.Now().After(end):
			return fmt.Errorf("cluster %v works without this member: the member at %s follows the leader %v", member.ID(s.ClusterID), follower, member.ID(leader))
		}
	}
}

// ask asks all others at the same time. It returns the peer URLs of one that follows another leader than
// this member, the leader, and whether most voters have answered.
func (s *Survivor) ask(ctx context.Context) (follower string, leader uint64, majority bool) {
	type address struct {
		*member.Member
		url string
	}
	var others []address
	voters, answered := 0, map[member.ID]bool{}
	for _, m := range s.Members {
		if !m.IsLearner {
			voters++
		}
		for _, url := range m.PeerURLs {
			if uint64(m.ID) != s.ID {
				others = append(others, address{m, url})
			}
		}
	}
	prober := ask.Prober{Network: s.Network, Limit: 2 * s.ElectionTimeout}
	probe := func(ctx context.Context, to address) (ask.Finding, error) {
		return prober.Probe(ctx, ask.Address{URL: to.url}), nil
	}
	// Only the id decides, so a member on which the flag was used before counts, too.
	ours := lineage.Cluster{ID: s.ClusterID}
	for _, a := range ask.All(ctx, prober.Limit, others, probe) {
		info := a.Value.Info
		if ask.ForForceNewCluster.Judge(a.Value) != ask.Counts || !lineage.Of(info).Matches(ours) {
			continue
		}
		if !a.To.IsLearner {
			answered[a.To.ID] = true
		}
		if info.Leader != 0 && info.Leader != s.ID {
			follower, leader = strings.Join(a.To.PeerURLs, ","), info.Leader
		}
	}
	return follower, leader, 2*len(answered) > voters
}
