package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestElection(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	s1, s2 := session(t, c), session(t, c)
	e1, e2 := concurrency.NewElection(s1, "e"), concurrency.NewElection(s2, "e")
	_, err := e1.Leader(ctx)
	wantIs(t, "leader", err, concurrency.ErrNoLeader)
	wantIs(t, "proclaim", e1.Proclaim(ctx, "x"), concurrency.ErrNotLeader)
	must.OK(t, e1.Resign(ctx))
	must.OK(t, e1.Campaign(ctx, "one"))
	won := make(chan error, 1)
	go func() { won <- e2.Campaign(ctx, "two") }()
	count(t, c, "e/", 2)
	leads := func(e *concurrency.Election, s *concurrency.Session, value string) {
		t.Helper()
		want := concurrency.Leader{Key: e.Key(), Value: value, Token: e.FencingToken(), Lease: s.Lease()}
		if got, err := e2.Leader(ctx); err != nil || got != want || want.Token == 0 {
			t.Errorf("leader %+v %v, want %+v", got, err, want)
		}
		r, err := c.Txn(ctx).If(e.IsLeader()).Commit()
		if err != nil || !r.Succeeded {
			t.Errorf("IsLeader does not hold: %v", err)
		}
	}
	leads(e1, s1, "one")
	wantIs(t, "proclaim of a candidate", e2.Proclaim(ctx, "x"), concurrency.ErrNotLeader)
	must.OK(t, e1.Proclaim(ctx, "one more"))
	leads(e1, s1, "one more")
	must.OK(t, e1.Campaign(ctx, "again"))
	leads(e1, s1, "again")
	must.OK(t, e1.Resign(ctx))
	must.OK(t, <-won)
	leads(e2, s2, "two")
	led, done := e2.WhileLeader(ctx)
	defer done()
	_, err = c.Revoke(ctx, s2.Lease())
	must.OK(t, err)
	<-led.Done()
	wantIs(t, "leadership", context.Cause(led), concurrency.ErrSessionExpired)
	if text := context.Cause(led).Error(); strings.Contains(text, "mutex") {
		t.Errorf("a lost leadership has the error %q", text)
	}
	wantIs(t, "proclaim after the loss", e2.Proclaim(ctx, "x"), concurrency.ErrNotLeader)
	count(t, c, "e/", 0)
}

// A session whose owner key was deleted does not lead. It can campaign again, behind the candidates
// that have come in the meantime.
func TestCampaignAfterLoss(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	e, other := concurrency.NewElection(session(t, c), "e"), concurrency.NewElection(session(t, c), "e")
	lose := func() {
		t.Helper()
		_, err := c.Delete(ctx, e.Key())
		must.OK(t, err)
	}
	must.OK(t, e.Campaign(ctx, "one"))
	lose()
	err := e.Proclaim(ctx, "x")
	wantIs(t, "proclaim after the loss", err, concurrency.ErrNotLeader)
	wantIs(t, "proclaim after the loss", err, concurrency.ErrLost)
	if errors.Is(err, concurrency.ErrSessionExpired) {
		t.Errorf("the session lives, and the error is %v", err)
	}
	must.OK(t, e.Campaign(ctx, "two"))
	token := e.FencingToken()
	lose()
	must.OK(t, other.Campaign(ctx, "other"))
	won := make(chan error, 1)
	go func() { won <- e.Campaign(ctx, "three") }()
	count(t, c, "e/", 2)
	must.OK(t, other.Resign(ctx))
	must.OK(t, <-won)
	if l, err := other.Leader(ctx); err != nil || l.Value != "three" || l.Token != e.FencingToken() || l.Token <= token {
		t.Errorf("%+v %v leads after token %d", l, err, token)
	}
}

func TestResumeElection(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	before := session(t, c)
	e := concurrency.NewElection(before, "e")
	must.OK(t, e.Campaign(ctx, "v"))
	token := e.FencingToken()
	before.Orphan()

	after := session(t, c, concurrency.WithLease(before.Lease()))
	_, err := concurrency.ResumeElection(ctx, after, "e", token+1)
	wantIs(t, "other token", err, concurrency.ErrNotLeader)
	_, err = concurrency.ResumeElection(ctx, session(t, c), "e", token)
	wantIs(t, "other session", err, concurrency.ErrNotLeader)
	_, err = concurrency.ResumeElection(ctx, after, "none", 0)
	wantIs(t, "no leader", err, concurrency.ErrNoLeader)
	r, err := concurrency.ResumeElection(ctx, after, "e", token)
	must.OK(t, err)
	must.OK(t, r.Proclaim(ctx, "w"))
	if l, err := r.Leader(ctx); err != nil || l.Token != token || l.Value != "w" {
		t.Errorf("leader %+v %v", l, err)
	}
	must.OK(t, r.Resign(ctx))
	count(t, c, "e/", 0)
}

func TestObserve(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx, end := context.WithCancel(testnode.Context(t))
	o := concurrency.Observe(ctx, c, "e")
	next := func(change concurrency.Change, value string) {
		t.Helper()
		l, err := o.Next()
		if err != nil || l.Change != change || l.Leader.Value != value {
			t.Fatalf("saw %v %+v %v, want %v %q", l.Change, l, err, change, value)
		}
	}
	next(concurrency.Vacant, "")
	_, err := c.Put(ctx, "ea/no candidate", "x") // a name with the same beginning
	must.OK(t, err)
	s := session(t, c)
	e := concurrency.NewElection(s, "e")
	must.OK(t, e.Campaign(ctx, "a"))
	next(concurrency.Elected, "a")
	must.OK(t, e.Proclaim(ctx, "b"))
	must.OK(t, e.Proclaim(ctx, "c"))
	next(concurrency.Proclaimed, "b")
	next(concurrency.Proclaimed, "c")
	must.OK(t, e.Resign(ctx))
	must.OK(t, e.Campaign(ctx, "d"))
	next(concurrency.Vacant, "")
	next(concurrency.Elected, "d")

	// The observer misses only what was compacted, and does not report the same state again.
	must.OK(t, e.Resign(ctx))
	must.OK(t, e.Campaign(ctx, "compacted"))
	must.OK(t, e.Proclaim(ctx, "e"))
	compact := func() {
		r, err := c.Put(ctx, "x", "")
		must.OK(t, err)
		_, err = c.Compact(ctx, r.Header.Revision)
		must.OK(t, err)
	}
	compact()
	must.OK(t, e.Proclaim(ctx, "f"))
	must.OK(t, s.Close())
	next(concurrency.Elected, "e")
	next(concurrency.Proclaimed, "f")
	next(concurrency.Vacant, "")
	compact()
	must.OK(t, concurrency.NewElection(session(t, c), "e").Campaign(ctx, "g"))
	next(concurrency.Elected, "g")
	end()
	_, err = o.Next()
	wantIs(t, "end", err, context.Canceled)
}

// Sessions win, proclaim, resign and end. Several observers report exactly the history of the keys.
func TestObserversSeeHistory(t *testing.T) {
	testenv.SkipLong(t)
	n := testnode.Start(t)
	c := n.Client()
	ctx := testnode.Context(t)
	begin, err := c.Get(ctx, "x")
	must.OK(t, err)
	var observers, wg sync.WaitGroup
	watching, end := context.WithCancel(ctx)
	defer end()
	seen := make([][]concurrency.Leadership, 3)
	saw := make(chan struct{}, 1000)
	for i := range seen {
		o := concurrency.Observe(watching, fresh(t, n.Conn()), "e")
		first, err := o.Next()
		must.OK(t, err)
		seen[i] = append(seen[i], first)
		observers.Go(func() {
			for l, err := range o.All() {
				if err != nil {
					wantIs(t, "observer", err, context.Canceled)
					return
				}
				seen[i] = append(seen[i], l)
				if l.Leader.Value == "last" {
					saw <- struct{}{}
				}
			}
		})
	}
	for i := range 5 {
		wg.Go(func() {
			for j := range 6 {
				s, err := concurrency.NewSession(ctx, c)
				if err != nil {
					t.Error(err)
					return
				}
				e := concurrency.NewElection(s, "e")
				err = errors.Join(e.Campaign(ctx, fmt.Sprint(i, j)), e.Proclaim(ctx, fmt.Sprint(i, j, "more")))
				if j%2 == 0 {
					err = errors.Join(err, e.Resign(ctx))
				}
				if err := errors.Join(err, s.Close()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	must.OK(t, concurrency.NewElection(session(t, c), "e").Campaign(ctx, "last"))
	for range seen {
		<-saw
	}
	end()
	observers.Wait()
	want := replay(t, c, "e/", begin.Header.Revision+1)
	for i, got := range seen {
		if fmt.Sprint(got[1:]) != fmt.Sprint(want) || got[0].Change != concurrency.Vacant {
			t.Errorf("observer %d saw\n%v, want\n%v", i, got, want)
		}
	}
}

// replay returns the reports that an observer must return for all events.
func replay(t *testing.T, c *client.Client, prefix string, from int64) (all []concurrency.Leadership) {
	ctx := testnode.Context(t)
	keys := map[string]*kvpb.KeyValue{}
	var now *kvpb.KeyValue
	last, err := c.Get(ctx, prefix, client.WithPrefix())
	must.OK(t, err)
	w := c.Watch(ctx, prefix, client.WithPrefix(), client.WithRev(from))
	defer w.Close()
	for rev := int64(0); rev < last.Kvs[0].ModRevision; {
		r, err := w.Next(ctx)
		must.OK(t, err)
		for _, e := range r.Events {
			rev = e.Kv.ModRevision
			if e.Type == kvpb.Event_DELETE {
				delete(keys, string(e.Kv.Key))
			} else {
				keys[string(e.Kv.Key)] = e.Kv
			}
			var first *kvpb.KeyValue
			for _, kv := range keys {
				if first == nil || kv.CreateRevision < first.CreateRevision {
					first = kv
				}
			}
			switch {
			case first == nil && now != nil:
				all = append(all, concurrency.Leadership{Change: concurrency.Vacant, Revision: rev})
			case first != nil && now != first:
				l := concurrency.Leadership{Change: concurrency.Elected, Revision: rev, Leader: concurrency.Leader{
					Key: string(first.Key), Value: string(first.Value), Token: first.CreateRevision, Lease: client.LeaseID(first.Lease),
				}}
				if now != nil && now.CreateRevision == first.CreateRevision {
					l.Change = concurrency.Proclaimed
				}
				all = append(all, l)
			}
			now = first
		}
	}
	return all
}

// A session whose lease was a reader does not lead while a later reader holds the lock.
func TestCampaignWithLeaseOfReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := testnode.Start(t).Client(), testnode.Context(t)
		first, later := session(t, c), concurrency.NewRWMutex(session(t, c), "e")
		must.OK(t, concurrency.NewRWMutex(first, "e").RLock(ctx))
		must.OK(t, later.RLock(ctx))
		first.Orphan()
		e, won := concurrency.NewElection(session(t, c, concurrency.WithLease(first.Lease())), "e"), make(chan error, 1)
		go func() { won <- e.Campaign(ctx, "v") }()
		time.Sleep(time.Second)
		if len(won) > 0 {
			t.Fatalf("Campaign has returned %v beside a reader", <-won)
		}
		must.OK(t, later.RUnlock(ctx))
		must.OK(t, <-won)
	})
}

// The holder of a lock with a delay leads, also if the key of its guard sorts first. The guard leads during the delay.
func TestLeaderIsNotIdleGuard(t *testing.T) {
	c, ctx := testnode.Start(t).Client(), testnode.Context(t)
	const lease = 0xfffffff
	must.Get(c.Grant(ctx, 600, client.WithLeaseID(lease)))(t)
	request := &lockpb.LockRequest{Name: []byte("m"), Lease: lease, LockDelayMs: time.Hour.Milliseconds()}
	holder := string(must.Get(c.Lock(ctx, request))(t).Key)
	e := concurrency.NewElection(session(t, c), "m")
	o := e.Observe(ctx)
	if l := must.Get(e.Leader(ctx))(t); l.Key != holder {
		t.Errorf("the leader is %s, want %s", l.Key, holder)
	}
	if l := must.Get(o.Next())(t); l.Leader.Key != holder {
		t.Fatalf("the observer reports %s, want %s", l.Leader.Key, holder)
	}
	must.Get(c.Revoke(ctx, lease))(t)
	if l := must.Get(o.Next())(t); l.Change != concurrency.Elected || l.Leader.Key == holder {
		t.Errorf("during the delay, the observer reports %+v, want the guard", l)
	}
}
