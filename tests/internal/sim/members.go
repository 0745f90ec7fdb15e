package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server"
)

// memberAdmin changes the members during the faults, as an operator does over the years. It adds
// members, replaces those that have lost their files, and one after another all others. It changes
// peer URLs, and starts removed members again with their old files.
//
// It works in small steps. Each step looks at the members and does the next thing, so a failed or
// interrupted step needs no special treatment.
type memberAdmin struct {
	c      *cluster
	dir    string
	rng    *rand.Rand
	ending atomic.Bool   // only finish what was begun
	done   chan struct{} // closed when run returns

	learner   bool    // the member that joins must be promoted by hand
	moving    *member // its peer URL changes to target
	target    string
	addresses int
	returns   int // how often the member that leaves is started again
}

func newMemberAdmin(c *cluster, dir string) *memberAdmin {
	return &memberAdmin{c: c, dir: dir, rng: rand.New(rand.NewPCG(c.seed, 7)), done: make(chan struct{})}
}

// run changes members until the faults are over and all members belong to the cluster.
func (a *memberAdmin) run() {
	defer close(a.done)
	for !a.c.failed() {
		ending := a.ending.Load()
		if !a.step(ending) && ending {
			return
		}
		wait := 100 * time.Millisecond
		if !ending && a.rng.IntN(2) == 0 {
			wait = time.Duration(a.rng.Int64N(int64(3 * time.Second)))
		}
		pause(context.Background(), wait)
	}
}

// settle waits after the faults until all members belong to the cluster.
func (a *memberAdmin) settle() bool {
	a.ending.Store(true)
	select {
	case <-a.done:
		return !a.c.failed()
	case <-time.After(2 * recovery):
	}
	var all []string
	for _, m := range a.c.all() {
		if s := m.stands(); s != gone {
			all = append(all, fmt.Sprintf("%s (%x) is %s and knows %v", m.name, m.id, s, m.table()))
		}
	}
	a.c.violate("the changes of members have not ended %v after all faults ended: %s", 2*recovery, strings.Join(all, "; "))
	return false
}

// table returns the members that a running member knows, without asking others.
func (m *member) table() (list []string) {
	n := m.running()
	if n == nil {
		return nil
	}
	all, _ := n.MemberList(context.Background(), false) // cannot fail
	for _, x := range all {
		list = append(list, fmt.Sprintf("%x %s %v learner=%v", x.ID, x.Name, x.PeerURLs, x.IsLearner))
	}
	return list
}

// step does the next thing, and reports whether there is more to do. With ending set, it begins
// nothing new.
func (a *memberAdmin) step(ending bool) (more bool) {
	by := map[standing][]*member{}
	for _, m := range a.c.all() {
		if !m.replica {
			by[m.stands()] = append(by[m.stands()], m)
		}
	}
	if len(by[joining]) > 0 && by[joining][0].running() == nil { // others may wait for it
		a.start(by[joining][0])
		return true
	}
	size := len(by[belongs]) + len(by[joining]) + len(by[damaged]) + len(by[lost])
	switch {
	case a.moving != nil && a.moving.stands() == belongs && a.targetIsStored():
		// At its old address, the member needs a leader or all voters after a restart, which the other steps may lack.
		a.move()
	case len(by[damaged]) > 0: // see member.scrub
	case len(by[leaving]) > 0:
		a.remove(by[leaving][0])
	case len(by[lost]) > 0 && (size > a.c.shape.members || a.rng.IntN(2) == 0):
		a.leave(by[lost][0])
	case len(by[joining]) > 0:
		a.join(by[joining][0])
	case size < a.c.shape.members || len(by[lost]) > 0:
		a.add()
	case a.moving != nil:
		a.move()
	case size > a.c.shape.members:
		a.leave(by[belongs][0]) // the oldest, so that all are replaced
	case ending:
		return false
	case a.rng.IntN(4) == 0:
		a.leave(by[belongs][0])
	case a.rng.IntN(3) == 0:
		a.addresses++
		a.moving = by[belongs][a.rng.IntN(len(by[belongs]))]
		a.target = peerURL(1000 + a.addresses)
		a.move()
	default:
		a.add()
	}
	return true
}

// call calls f with a running node, and reports whether it succeeded.
func (a *memberAdmin) call(f func(ctx context.Context, n *server.Node) error) bool {
	_, n, life := a.c.pick(a.rng)
	if n == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(auth.AsMember(life), 5*time.Second)
	defer cancel()
	if err := f(ctx, n); err != nil {
		a.c.timeline.add("admin", "failed: %v", err)
		return false
	}
	return true
}

// add adds a member. It first removes a member that an earlier call has added with an unknown
// outcome.
func (a *memberAdmin) add() {
	a.addresses++
	url, learner := peerURL(1000+a.addresses), a.rng.IntN(3) == 0
	var id uint64
	if !a.call(func(ctx context.Context, n *server.Node) error {
		list, err := n.MemberList(ctx, true)
		for _, m := range list {
			if a.c.member(m.ID) == nil && err == nil {
				_, err = n.MemberRemove(ctx, m.ID)
			}
		}
		if err != nil {
			return err
		}
		m, _, err := n.MemberAdd(ctx, []string{url}, learner)
		if err == nil {
			id = m.ID
		}
		return err
	}) {
		return
	}
	m := a.c.newMember(a.dir, func(m *member) { m.id, m.url, m.joins, m.standing = id, url, true, joining })
	a.learner = learner
	a.c.timeline.add(m.name, "added, learner: %v", learner)
	a.start(m)
}

// start starts a new member.
func (a *memberAdmin) start(m *member) {
	if err := m.start(); err != nil { // it finds no member of the cluster
		a.c.timeline.add(m.name, "%v", err)
	}
}

// join waits for the vote of a new member.
func (a *memberAdmin) join(m *member) {
	n := m.running()
	if n == nil {
		return
	}
	if n.IsLearner() {
		if a.learner && isClosed(n.Ready()) {
			a.call(func(ctx context.Context, n *server.Node) error {
				_, err := n.MemberPromote(ctx, m.id)
				return err
			})
		}
		return
	}
	if a.everybody(func(list []*rpcpb.Member) bool {
		return slices.ContainsFunc(list, func(x *rpcpb.Member) bool { return x.ID == m.id && !x.IsLearner })
	}) {
		m.is(belongs)
		a.c.count(func(s *Stats) { s.Joined++ })
	}
}

// everybody reports whether all members run and fulfil a condition on the members that they know.
func (a *memberAdmin) everybody(ok func([]*rpcpb.Member) bool) bool {
	for _, m := range a.c.all() {
		if s := m.stands(); s != belongs && s != joining {
			continue
		}
		n := m.running()
		if n == nil {
			return false
		}
		if list, err := n.MemberList(context.Background(), false); err != nil || !ok(list) {
			return false
		}
	}
	return true
}

// leave begins to remove a member if the cluster can do without it.
func (a *memberAdmin) leave(m *member) {
	if m.become(leaving) {
		a.returns = a.rng.IntN(3)
		a.remove(m)
	}
}

// remove removes a member and waits until it has ended and all others know. Sometimes it starts the
// member again, which must end once more.
func (a *memberAdmin) remove(m *member) {
	if !a.call(func(ctx context.Context, n *server.Node) error {
		_, err := n.MemberRemove(ctx, m.id)
		if errors.Is(err, errs.ErrMemberNotFound) {
			return nil // removed by an earlier call
		}
		return err
	}) {
		return
	}
	if m.running() != nil {
		if !m.finds() { // nobody can tell it that it was removed
			m.stop()
		}
		return
	}
	if a.returns > 0 {
		a.returns--
		a.c.timeline.add(m.name, "returns with its old files")
		if err := m.start(); err != nil {
			a.c.violate("%v", err)
		}
		return
	}
	if a.everybody(func(list []*rpcpb.Member) bool {
		return !slices.ContainsFunc(list, func(x *rpcpb.Member) bool { return x.ID == m.id })
	}) {
		m.is(gone)
		a.c.count(func(s *Stats) { s.Removed++ })
	}
}

// move changes the peer URL of a member, and starts the member again with the new one.
func (a *memberAdmin) move() {
	m := a.moving
	if m.stands() != belongs {
		a.moving = nil
		return
	}
	if !a.targetIsStored() && !a.call(func(ctx context.Context, n *server.Node) error {
		_, err := n.MemberUpdate(ctx, m.id, []string{a.target})
		return err
	}) {
		return
	}
	m.stop()
	m.mu.Lock()
	m.url = a.target
	m.mu.Unlock()
	a.moving = nil
	a.c.timeline.add(m.name, "moves to %s", a.target)
	a.c.revive(m)
	a.c.count(func(s *Stats) { s.Moved++ })
}

// targetIsStored reports whether a running member lists the target of the move, although the call may have failed.
func (a *memberAdmin) targetIsStored() bool {
	isTarget := func(row string) bool { return strings.Contains(row, a.target) }
	return slices.ContainsFunc(a.c.all(), func(m *member) bool { return slices.ContainsFunc(m.table(), isTarget) })
}

// isRemovalError reports whether err is the error of a member that was removed.
func isRemovalError(err error) bool {
	return err != nil && strings.Contains(err.Error(), "permanently removed from the cluster")
}

// finds reports whether the member has the present peer URL of another one that runs.
func (m *member) finds() bool {
	m.mu.Lock()
	e := m.endpoint
	m.mu.Unlock()
	return slices.ContainsFunc(m.c.all(), func(o *member) bool { return o != m && o.running() != nil && e.knows(o.id) && e.dial(o.id) != nil })
}

// others returns the other members, to be appended to the configuration of one that joins.
func (m *member) others() (list string) {
	for _, o := range m.c.all() {
		if o != m && o.stands() == belongs {
			o.mu.Lock()
			list += "," + o.name + "=" + o.url
			o.mu.Unlock()
		}
	}
	return list
}
