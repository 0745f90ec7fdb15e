package membership

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

// dropped is a ChangeLog that applies each change to a set, except for the one with a given number, which times out.
type dropped interrupted

func (l dropped) ChangeMembers(_ context.Context, number uint64, build func(member.Request) *raftpb.ConfChange) error {
	if number == l.at {
		return errs.ErrTimeout
	}
	_, err := l.set.ApplyChange(build(member.Request{Number: number}))
	return err
}

// Each step times out, with and without an effect. No learner may be added, and one voter is down.
func TestInterruptedFinishIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		step    uint64
		applied bool
	}{
		"before the addition": {1, false},
		"after the addition":  {1, true},
		"before the removal":  {2, false},
		"after the removal":   {2, true},
	} {
		t.Run(name, func(t *testing.T) {
			m, peers := newMembership(t)
			peers.active = []uint64{2}
			first := peers.set.Changes()
			fault := interrupted{peers.set, first + c.step}
			changes := NewChanges(m, ChangeOptions{
				Replicated:  dropped(fault),
				Leader:      leads{self: true},
				MaxLearners: 1,
				Strict:      true,
			})
			if c.applied {
				changes.Replicated = fault
			}
			synctest.Test(t, func(t *testing.T) {
				if _, err := changes.FinishRebuild(t.Context()); !errors.Is(err, errs.ErrTimeout) {
					t.Fatalf("got %v, want a timeout", err)
				}
				changes.Replicated = interrupted{set: peers.set}
				for range 2 {
					members := must.Get(changes.FinishRebuild(t.Context()))(t)
					if len(members) != 4 || !peers.set.Removed(restored.EndID) || peers.set.Changes() != first+2 {
						t.Errorf("after %d changes, the members are %v", peers.set.Changes()-first, members)
					}
				}
			})
		})
	}
}
