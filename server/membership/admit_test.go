package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

// leads is a Leader that only knows whether it is this member.
type leads struct {
	Leader
	self bool
}

func (l leads) IsSelf() bool { return l.self }

// unchanged is a ChangeLog that fails the test at the first change.
type unchanged struct{ t *testing.T }

func (u unchanged) ChangeMembers(context.Context, uint64, func(member.Request) *raftpb.ConfChange) error {
	u.t.Error("the members were changed")
	return errors.New("unexpected change")
}

// A refused request removes and adds nobody. Member 1 leads, member 2 is connected, and member 3 is not.
func TestRefusedAdmissions(t *testing.T) {
	ctx := t.Context()
	at := func(id member.ID) []string { return []string{"http://" + id.String() + ":2380"} }
	type request func(c *Changes) ([]*rpcpb.Member, error)
	admit := func(id uint64, place member.ID) request {
		return func(c *Changes) ([]*rpcpb.Member, error) { return c.Admit(ctx, Joiner{ID: id, PeerURLs: at(place)}) }
	}
	readmit := func(old, id uint64, place member.ID) request {
		return func(c *Changes) ([]*rpcpb.Member, error) { return c.Readmit(ctx, old, id, at(place)) }
	}
	admitReplica := func(c *Changes) ([]*rpcpb.Member, error) {
		return c.Admit(ctx, Joiner{ID: 9, PeerURLs: at(3), Replica: true})
	}
	stranger := func(place member.ID) request {
		return func(c *Changes) ([]*rpcpb.Member, error) {
			return c.Admit(ctx, Joiner{ID: 9, PeerURLs: at(place), NeedsPlace: true})
		}
	}
	addReplica := func(c *Changes) ([]*rpcpb.Member, error) {
		_, members, err := c.AddReplica(ctx, at(9))
		return members, err
	}
	removeZero := func(c *Changes) ([]*rpcpb.Member, error) { return c.Remove(ctx, 0) }
	// namesake has the low 16 bits of member 2.
	const namesake = 1<<16 + 2

	for name, c := range map[string]struct {
		request request
		blank   uint64 // the id of the member without data that answers
		follows bool
		want    any
	}{
		"place of a connected member":   {admit(9, 2), 9, false, "still runs"},
		"place of the leader":           {admit(9, 1), 9, false, "still runs"},
		"stranger at a new address":     {stranger(9), 9, false, ErrNotAnnounced},
		"stranger for a running member": {stranger(2), 9, false, "still runs"},
		"stranger that is elsewhere":    {stranger(3), 8, false, "another member answers"},
		"replica below its level":       {admitReplica, 9, false, errs.ErrReplicasUnsupported},
		"added replica below its level": {addReplica, 9, false, errs.ErrReplicasUnsupported},
		"removal of the id 0":           {removeZero, 0, false, errs.ErrMemberNotFound},
		"rejoin at a follower":          {readmit(3, 9, 3), 9, true, errs.ErrNotLeader},
		"rejoin of a removed member":    {readmit(8, 9, 3), 9, false, errs.ErrMemberNotFound},
		"rejoin of a connected member":  {readmit(2, 9, 2), 9, false, "still runs"},
		"rejoin with similar id":        {readmit(3, namesake, 3), namesake, false, ErrTaken},
		"rejoin with a started id":      {readmit(3, 2, 3), 2, false, ErrTaken},
	} {
		t.Run(name, func(t *testing.T) {
			m, peers := newMembership(t)
			peers.active = []uint64{2}
			for id := member.ID(1); id <= 3; id++ {
				must.Get(peers.set.ApplyChange(member.NewUpdate(member.Request{}, id, at(id))))(t)
				must.OK(t, peers.set.SetAttributes(id, "m"+id.String(), nil))
			}
			_, err := c.request(NewChanges(m, ChangeOptions{
				Replicated:  unchanged{t},
				Leader:      leads{self: !c.follows},
				MaxLearners: 2,
				Blank:       func(context.Context, string) (uint64, error) { return c.blank, nil },
			}))
			if err == nil || !strings.Contains(err.Error(), fmt.Sprint(c.want)) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

// interrupted is a ChangeLog that applies each change to a set, but reports the one with a given number as timed out.
type interrupted struct {
	set *member.Set
	at  uint64
}

func (l interrupted) ChangeMembers(_ context.Context, number uint64, build func(member.Request) *raftpb.ConfChange) error {
	_, err := l.set.ApplyChange(build(member.Request{Number: number}))
	if number == l.at {
		return errs.ErrTimeout
	}
	return err
}

func (leads) Depose(context.Context, uint64) {}

// A member that needs a place does not lose it if its admission is interrupted, or if it is announced meanwhile.
func TestInterruptedAdmissionKeepsPlace(t *testing.T) {
	for step := uint64(1); step <= 3; step++ {
		m, peers := newMembership(t)
		a := Joiner{ID: 9, PeerURLs: []string{"http://3:2380"}, NeedsPlace: true}
		must.Get(peers.set.ApplyChange(member.NewUpdate(member.Request{}, 3, a.PeerURLs)))(t)
		c := NewChanges(m, ChangeOptions{
			Replicated: interrupted{peers.set, peers.set.Changes() + step},
			Leader:     leads{self: true},
			Blank:      func(context.Context, string) (uint64, error) { return a.ID, nil },
		})
		if _, err := c.Admit(t.Context(), a); !errors.Is(err, errs.ErrTimeout) {
			t.Fatalf("step %d: %v", step, err)
		}
		if step == 2 {
			_, _, err := c.Add(t.Context(), a.PeerURLs, false)
			must.OK(t, err)
		}
		members := must.Get(c.Admit(t.Context(), a))(t)
		if got := c.Get(a.ID); len(members) != 4 || got == nil || !got.AutoPromote || !slices.Equal(got.PeerURLs, a.PeerURLs) {
			t.Errorf("step %d: the members are %v", step, members)
		}
	}
}

// Member 1 leads, and member 3 at http://3:2380 is not connected. The applicants ask one after another, and none of them
// starts in between.
func TestNamesAndRolesOfNewMembers(t *testing.T) {
	at := func(host string) []string { return []string{"http://" + host + ":2380"} }
	for name, c := range map[string]struct {
		names      string // of the members 1 to 3
		applicants []Joiner
		refused    bool // the last applicant
	}{
		"name of a silent member":    {"a b c", []Joiner{{Name: "c", PeerURLs: at("x")}}, true},
		"name of a running member":   {"a b c", []Joiner{{Name: "a", PeerURLs: at("x"), Replica: true}}, true},
		"address of another member":  {"a b c", []Joiner{{Name: "b", PeerURLs: at("3")}}, true},
		"two at once":                {"a b c", []Joiner{{Name: "d", PeerURLs: at("x")}, {Name: "d", PeerURLs: at("y")}}, true},
		"wiped before its start":     {"a b c", []Joiner{{Name: "d", PeerURLs: at("x")}, {Name: "d", PeerURLs: at("x")}}, false},
		"own address":                {"a b c", []Joiner{{Name: "c", PeerURLs: at("3")}}, false},
		"duplicate at its address":   {"a a a", []Joiner{{Name: "a", PeerURLs: at("3")}}, false},
		"default":                    {"a b default", []Joiner{{Name: "default", PeerURLs: at("x")}}, false},
		"release that sends no name": {"a b c", []Joiner{{PeerURLs: at("x")}, {PeerURLs: at("y")}}, false},
		"replica for a learner":      {"a b c", []Joiner{{Name: "r", PeerURLs: at("learner"), Replica: true, NeedsPlace: true}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, peers := newMembership(t)
			peers.set.SetLevel(member.MaxLevel)
			for i, name := range strings.Fields(c.names) {
				id := member.ID(i + 1)
				must.Get(peers.set.ApplyChange(member.NewUpdate(member.Request{}, id, at(id.String()))))(t)
				must.OK(t, peers.set.SetAttributes(id, name, nil))
			}
			var a Joiner
			changes := NewChanges(m, ChangeOptions{
				Replicated: interrupted{set: peers.set},
				Leader:     leads{self: true},
				Blank:      func(context.Context, string) (uint64, error) { return a.ID, nil },
			})
			_, _, err := changes.Add(t.Context(), at("learner"), true)
			var before uint64
			for i, next := range c.applicants {
				must.OK(t, err)
				a = next
				a.ID = uint64(20 + i)
				before = peers.set.Changes()
				_, err = changes.Admit(t.Context(), a)
			}
			if c.refused {
				if !errors.Is(err, member.ErrNameTaken) || peers.set.Changes() != before {
					t.Fatalf("got %v after %d changes", err, peers.set.Changes()-before)
				}
				return
			}
			must.OK(t, err)
			if got := changes.Get(a.ID); got == nil || !slices.Equal(got.PeerURLs, a.PeerURLs) || got.IsReplica != a.Replica {
				t.Errorf("the new member is %+v", got)
			}
		})
	}
}
