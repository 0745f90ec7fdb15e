package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server"
)

// insist calls f until it succeeds, like a client while the cluster has no leader.
func (m *member) insist(what string, f func(ctx context.Context) error) {
	m.t.Helper()
	ctx := bg(m.t)
	testbed.Until(m.t, what, func() bool {
		err := f(ctx)
		if err != nil && errs.KindOf(err) != errs.Unavailable && !errors.Is(err, errs.ErrTimeout) {
			m.t.Fatalf("%s: %v", what, err)
		}
		return err == nil
	})
}

func (m *member) insistUnlock(r *lockpb.LockResponse) {
	m.t.Helper()
	m.insist("an unlock", func(ctx context.Context) error {
		_, err := m.Unlock(ctx, &lockpb.UnlockRequest{Key: r.GetKey(), FencingToken: r.GetFencingToken(), Lease: r.GetLease()})
		return err
	})
}

// candidate campaigns in the background.
func (m *member) candidate(name, value string) <-chan *electionpb.LeaderKey {
	id, won := m.lease(600), make(chan *electionpb.LeaderKey, 1)
	go func() { won <- m.campaign(name, value, id) }()
	return won
}

// untilElected reads the reports of an observer until value leads. It fails if another leader is
// reported that is not in allowed.
func untilElected(t *testing.T, news <-chan LeaderChange, value string, allowed ...string) {
	t.Helper()
	for {
		n := testbed.Await(t, news)
		if got := string(n.Leader.GetValue()); got == value {
			return
		} else if n.Leader != nil && !slices.Contains(allowed, got) {
			t.Fatalf("%q is named, before %q", got, value)
		}
	}
}

// Waiters, holders, candidates and observers continue after the leader has stopped or was cut off.
// Nothing is lost, the order is kept, and a member that was cut off catches up when it is connected
// again.
func TestLeaderLost(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"ended", "cut off"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, rest := leading(t, cluster(t, 3))
				a, b := rest[0], rest[1]
				lock := a.mustLock(ask1("l", a.lease(600)))
				waiter := b.later(bg(t), ask1("l", b.lease(600)))
				a.untilQueue("l", 2)
				holder := a.hold(&coorddpb.HoldRequest{Name: []byte("h"), Ttl: 600})
				holder.want(t, held, none)
				next := b.hold(&coorddpb.HoldRequest{Name: []byte("h"), Lease: b.lease(600)})
				next.want(t, waiting, none)
				lead := a.campaign("e", "a", a.lease(600))
				won := b.candidate("e", "b")
				a.untilQueue("e", 2)
				var observers []<-chan LeaderChange
				for _, m := range rest {
					observers = append(observers, m.observe("e"))
				}
				var atLeader <-chan outcome
				if how == "cut off" {
					atLeader = leader.later(bg(t), ask1("l", leader.lease(600)))
					a.untilQueue("l", 3)
					observers = append(observers, leader.observe("e"))
				}
				for _, news := range observers {
					untilElected(t, news, "a")
				}
				if how == "cut off" {
					leader.bed.Cut(leader.name)
				} else if err := leader.node.Close(); err != nil {
					t.Error(err)
				}

				a.insistUnlock(lock)
				second := testbed.Await(t, waiter)
				if second.err != nil || second.resp.FencingToken <= lock.FencingToken {
					t.Fatalf("after %v: %+v", lock, second)
				}
				holder.cancel() // releases the lock
				next.want(t, held, none)
				a.insist("a resignation", func(context.Context) error { return a.resign(lead) })
				if now := testbed.Await(t, won); now.GetRev() <= lead.GetRev() {
					t.Fatalf("%v leads after %v", now, lead)
				}
				if how == "cut off" {
					b.insistUnlock(second.resp)
					if len(atLeader) > 0 {
						t.Fatalf("a member without the others gave a lock: %+v", <-atLeader)
					}
					leader.bed.Heal(leader.name)
					if o := testbed.Await(t, atLeader); o.err != nil || o.resp.FencingToken <= second.resp.FencingToken {
						t.Fatalf("after %v: %+v", second.resp, o)
					}
				}
				for _, news := range observers {
					untilElected(t, news, "b", "a")
				}
			})
		})
	}
}

// Waiters and observers at a member that has to install a snapshot learn what has happened in the
// meantime, although the snapshot has no history.
func TestSnapshotDuringWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader, rest := leading(t, clusterWith(t, 3, func(c *server.Config) {
			c.SnapshotCount, c.CatchUpEntries = 20, raftnode.NoCatchUp
		}))
		away, other := rest[0], rest[1]
		lock := other.mustLock(ask1("l", other.lease(600)))
		first := away.later(bg(t), ask1("l", away.lease(600)))
		other.untilQueue("l", 2)
		doomed := away.lease(600)
		unlucky := away.later(bg(t), ask1("l", doomed))
		other.untilQueue("l", 3)
		stream := away.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: away.lease(600)})
		if h := stream.want(t, waiting, none); h.Ahead != 3 {
			t.Fatalf("%v", h)
		}
		lead := other.campaign("e", "a", other.lease(600))
		news := away.observe("e")
		untilElected(t, news, "a")
		away.settle()

		away.bed.Cut(away.name)
		other.insistUnlock(lock)
		other.insist("a revocation", func(ctx context.Context) error {
			_, err := other.node.Leases().LeaseRevoke(ctx, &rpcpb.LeaseRevokeRequest{ID: doomed})
			if errors.Is(err, errs.ErrLeaseNotFound) { // an earlier attempt had an unknown outcome
				return nil
			}
			return err
		})
		other.insist("a resignation", func(context.Context) error { return other.resign(lead) })
		last := other.campaign("e", "b", other.lease(600))
		forgetHistory(leader, other)
		if away.snapshots() != 0 || len(first)+len(unlucky) != 0 {
			t.Fatal("the member was not cut off")
		}

		away.bed.Heal(away.name)
		o := testbed.Await(t, first)
		if o.err != nil {
			t.Fatal(o.err)
		}
		if away.snapshots() == 0 {
			t.Error("the member has caught up without a snapshot")
		}
		if o := testbed.Await(t, unlucky); !errors.Is(o.err, errs.ErrSessionExpired) {
			t.Errorf("who lost its lease got %+v", o)
		}
		if h := stream.want(t, waiting, none); h.Ahead != 1 {
			t.Errorf("%v, want one ahead", h)
		}
		away.insistUnlock(o.resp)
		stream.want(t, held, none)
		untilElected(t, news, "b", "a")
		away.insist("a resignation", func(context.Context) error { return away.resign(last) })
		if n := testbed.Await(t, news); n.Leader != nil {
			t.Errorf("%+v, want that nobody leads", n)
		}
	})
}

// forgetHistory makes members remove old revisions and WAL entries up to now.
func forgetHistory(ms ...*member) {
	m := ms[0]
	m.t.Helper()
	for i := range 50 {
		m.insist("a put", func(ctx context.Context) error {
			_, err := m.node.Put(ctx, &rpcpb.PutRequest{Key: fmt.Appendf(nil, "other%d", i)})
			return err
		})
	}
	rev := m.node.Revision()
	for _, m := range ms {
		m.insist("a compaction", func(ctx context.Context) error {
			_, err := m.node.Compact(ctx, &rpcpb.CompactionRequest{Revision: rev, Physical: true})
			if errors.Is(err, errs.ErrCompacted) {
				return nil // the compaction at the first member applies to all
			}
			return err
		})
	}
	m.put("after", "") // releases the WAL
	for _, m := range ms {
		m.settle()
	}
}
