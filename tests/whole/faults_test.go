package whole

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
)

// episodes is the number of faults of a seed, without second faults.
const episodes = 4

// fault is something that happens to a member.
type fault struct {
	name   string
	begin  func(r *run, member int) (end func())
	masked bool // each member must serve while the fault lasts
}

// linkFaults are the faults that any goroutine may end.
var linkFaults = []fault{
	{"cut", func(r *run, i int) func() { return r.cut(peers(both(leaving(i)))) }, false},
	{"silence", func(r *run, i int) func() { return r.stall(both(leaving(i))) }, false},
	{"packets in one direction", func(r *run, i int) func() { return r.stall(r.oneWay(i)) }, false},
	{"dials in one direction", (*run).firewall, true},
	{"slowness", func(r *run, i int) func() {
		return r.links.Impair(both(leaving(i)), testbed.Fault{Delay: upTo(r.rng, 300*time.Millisecond)})
	}, false},
}

var faults = append([]fault{
	{"restart", (*run).stop, false},
	{"crash", (*run).crash, false},
	{"replacement", (*run).replace, true},
}, linkFaults...)

// leaving selects the directions from a member to all hosts.
func leaving(i int) testbed.Match {
	name := testnode.Name(i)
	return func(from, _ string) bool { return from == name }
}

func reverse(m testbed.Match) testbed.Match { return func(from, to string) bool { return m(to, from) } }

func both(m testbed.Match) testbed.Match {
	return func(from, to string) bool { return m(from, to) || m(to, from) }
}

// peers leaves out the clients.
func peers(m testbed.Match) testbed.Match {
	return func(from, to string) bool { return m(from, to) && index(from) >= 0 && index(to) >= 0 }
}

// oneWay draws a direction between a member and the other members.
func (r *run) oneWay(i int) testbed.Match {
	if r.rng.IntN(2) == 0 {
		r.note("from m%d", i)
		return peers(leaving(i))
	}
	r.note("to m%d", i)
	return peers(reverse(leaving(i)))
}

// episode plays a fault.
func (r *run) episode(f fault) {
	if r.rng.IntN(3) == 0 {
		second, i, d := linkFaults[r.rng.IntN(len(linkFaults))], r.victim(), upTo(r.rng, 4*time.Second)
		r.note("%s at m%d, for %v", second.name, i, d)
		time.AfterFunc(d, second.begin(r, i))
		time.Sleep(upTo(r.rng, d))
	}
	i := r.victim()
	r.note("%s at m%d", f.name, i)
	end := f.begin(r, i)
	time.Sleep(upTo(r.rng, 8*time.Second>>r.rng.IntN(4)))
	if f.masked {
		r.awaitMembers()
	}
	if r.rng.IntN(3) > 0 { // otherwise the fault may end in the middle of an election
		r.awaitClient(ourHost)
	}
	r.note("end of %s", f.name)
	end()
	time.Sleep(upTo(r.rng, time.Second))
}

// victim draws a member. In half of the cases, it prefers the leader.
func (r *run) victim() int {
	drawn, leader := r.members[r.rng.IntN(len(r.members))], r.rng.IntN(2) == 0
	for _, i := range r.members {
		if n := r.node(i); leader && n.Leader() == n.ID() {
			return i
		}
	}
	return drawn
}

func (r *run) stall(where testbed.Match) (end func()) {
	return r.links.Impair(where, testbed.Fault{Stall: true})
}

func (r *run) cut(where testbed.Match) (end func()) {
	defer r.links.Break(where)
	return r.links.Impair(where, testbed.Fault{DialErr: syscall.EHOSTUNREACH})
}

// firewall drops or rejects the dials of one direction, so that the connections of the other one
// must carry both.
func (r *run) firewall(i int) (end func()) {
	where := r.oneWay(i)
	defer r.links.Break(where)
	kinds := []testbed.Fault{{DropDial: true}, {DialErr: syscall.ECONNREFUSED}, {DialErr: syscall.EHOSTUNREACH}}
	return r.links.Impair(where, kinds[r.rng.IntN(len(kinds))])
}

func (r *run) stop(i int) (end func()) {
	r.group.Stop(i)
	return func() { r.group.Start(i) }
}

// crash stops a member so that other hosts see the end of a killed process.
func (r *run) crash(i int) (end func()) {
	where := both(leaving(i))
	defer r.links.Impair(where, testbed.Fault{DialErr: syscall.ECONNREFUSED})()
	r.links.Break(where)
	return r.stop(i)
}

// replace adds a learner, promotes it, and removes a member. Each step may have had an effect despite
// an error.
func (r *run) replace(old int) (end func()) {
	admin, oldID := r.ours.c, r.node(old).ID()
	added := r.group.Add(r.members, func(url string) {
		r.await("the addition of a learner", func(ctx context.Context) error {
			_, err := admin.MemberAddAsLearner(ctx, url)
			return except(err, errs.ErrPeerURLExist)
		})
	})
	r.setMembers(append(r.members, added))
	r.await("the promotion", func(ctx context.Context) error {
		_, err := admin.MemberPromote(ctx, r.node(added).ID())
		return except(err, errs.ErrMemberNotLearner)
	})
	r.await("the removal", func(ctx context.Context) error {
		_, err := admin.MemberRemove(ctx, oldID)
		return except(err, errs.ErrMemberNotFound)
	})
	r.await("the end of the removed member", func(context.Context) error {
		if r.group.Node(old) != nil {
			return fmt.Errorf("m%d still runs", old)
		}
		return nil
	})
	r.setMembers(slices.DeleteFunc(r.members, func(i int) bool { return i == old }))
	// A learner would end the watches of etcd's client. So that client gets the new member only when it serves.
	return func() { r.etcds.c.SetEndpoints(r.endpoints()...) }
}

func except(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}
