package membership

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
)

// Survivor finds out whether the cluster of a member works without it. Only if it does not, the member
// may be turned into a cluster of its own.
type Survivor struct {
	ID, ClusterID uint64
	Members       []*member.Member // all members of the cluster
	// Info asks the member at a peer URL for its status.
	Info            func(ctx context.Context, url string) (*peerpb.InfoResponse, error)
	ElectionTimeout time.Duration
	Pause           time.Duration // between two rounds of questions
}

// Check returns an error if another member follows a leader. A member without a majority forgets its
// leader within two election timeouts, so Check asks again for that time. It also does while a majority
// answers without a leader, because that may be electing one.
func (s *Survivor) Check(ctx context.Context) error {
	for end := time.Now().Add(3 * s.ElectionTimeout); ; pause(ctx, s.Pause) {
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
	ctx, cancel := context.WithTimeout(ctx, 2*s.ElectionTimeout)
	defer cancel()
	var mu sync.Mutex // guards the results
	var wg sync.WaitGroup
	voters, answered := 0, map[member.ID]bool{}
	for _, m := range s.Members {
		if !m.IsLearner {
			voters++
		}
		if uint64(m.ID) == s.ID {
			continue
		}
		for _, url := range m.PeerURLs {
			wg.Go(func() {
				info, err := s.Info(ctx, url)
				if err != nil || info.ClusterId != s.ClusterID {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if !m.IsLearner {
					answered[m.ID] = true
				}
				if info.Leader != 0 && info.Leader != s.ID {
					follower, leader = strings.Join(m.PeerURLs, ","), info.Leader
				}
			})
		}
	}
	wg.Wait()
	return follower, leader, 2*len(answered) > voters
}
