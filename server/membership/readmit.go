package membership

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// placeholder is the format of the peer URL that a new member has while it replaces the member with a given id.
const placeholder = "unix://returning-%x:0"

// nowhere returns the peer URLs of a new member while it replaces the member old.
func nowhere(old uint64) []string { return []string{fmt.Sprintf(placeholder, old)} }

// replacedBy returns the member that m has begun to replace. m may be nil.
func replacedBy(m *member.Member) (old uint64, begun bool) {
	if m == nil || len(m.PeerURLs) != 1 {
		return 0, false
	}
	_, err := fmt.Sscanf(m.PeerURLs[0], placeholder, &old)
	return old, err == nil
}

// Readmit replaces the member old, whose files are damaged or missing, by a member with a new id, and returns all
// members. The new member gets the role and the peer URLs of the old one, and must answer at all of them. Only the
// leader readmits members.
//
// There are three changes: the new member is added at an address that leads nowhere, the old one is removed, and
// the new one gets its address. So the cluster lists one of the two at any time. If Readmit is interrupted, the
// member calls it again with the same arguments. If neither id is listed, an operator has removed the member.
func (c *Changes) Readmit(ctx context.Context, old, id uint64, peerURLs []string) ([]*rpcpb.Member, error) {
	if !c.Leader.IsSelf() {
		return nil, errs.ErrNotLeader
	}
	urls, err := member.ParsePeerURLs(peerURLs)
	if err != nil {
		return nil, err
	}
	if err := c.answersAt(ctx, id, urls); err != nil {
		return nil, err
	}
	if c.Get(id) == nil {
		if err := c.addSuccessor(ctx, old, id, false); err != nil {
			return nil, err
		}
	}
	switch m := c.Get(id); {
	case m == nil || m.Started():
		return nil, ErrTaken
	case slices.Equal(m.PeerURLs, nowhere(old)):
		for _, lost := range c.State().Members() {
			// An operator may have announced the address again after old was removed.
			if uint64(lost.ID) != old && !hasAddress(lost, urls) {
				continue
			}
			if err := c.replace(ctx, lost, id); err != nil {
				return nil, err
			}
		}
		return c.Update(ctx, id, urls)
	}
	return c.List(ctx, false) // readmitted before
}

// addSuccessor adds a learner that will have the role of the member old. With replica, it becomes a read replica.
func (c *Changes) addSuccessor(ctx context.Context, old, id uint64, replica bool) error {
	urls := nowhere(old)
	lost := c.Get(old)
	switch {
	case lost == nil:
		return errs.ErrMemberNotFound
	case id == 0 || taken(c.State(), member.ID(id)):
		return ErrTaken
	}
	if err := c.checkLost(ctx, lost, id); err != nil {
		return err
	}
	for _, earlier := range c.State().Members() { // of an automatic rejoin that the member has given up
		if slices.Equal(earlier.PeerURLs, urls) && !earlier.Started() {
			if _, err := c.Remove(ctx, uint64(earlier.ID)); err != nil {
				return err
			}
		}
	}
	m := member.Member{
		ID:          member.ID(id),
		PeerURLs:    urls,
		IsLearner:   true,
		AutoPromote: !lost.IsLearner || lost.AutoPromote,
		IsReplica:   lost.IsReplica || replica,
	}
	_, err := c.apply(ctx, change{
		id: m.ID,
		check: func([]*member.Member) error {
			if c.Get(old) == nil {
				return errs.ErrMemberNotFound
			}
			return nil
		},
		build: func(r member.Request) *raftpb.ConfChange { return member.NewAdd(r, m, c.MaxLearners+1) },
	})
	return err
}
