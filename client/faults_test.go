package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

var faultsTime = flag.Duration("client.faults", 5*time.Second, "time after which TestFaults starts no new seed")

// TestFaults uses locks, elections, mirrors, caches and watches at the same time. Their connections
// lose replies, deliver requests late, break streams, and fail for longer than leases live. All
// that the clients see must agree with the history of the node:
//
//	go test ./client -run '^TestFaults$' -client.faults 10m -timeout 0
func TestFaults(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	runs := uint64(0)
	for begin := time.Now(); runs == 0 || time.Since(begin) < *faultsTime; runs++ {
		synctest.Test(t, func(t *testing.T) { testFaults(t, seed+runs) }) // ends the test after a failure
	}
	t.Logf("%d seeds", runs)
}

const (
	faultsLength = time.Minute // virtual time with faults
	shortTTL     = 5 * time.Second
	// longTTL is so long that a key which a session has left behind blocks others until the end.
	longTTL = time.Hour
	// calmLimit is enough for everything that clients do after the faults.
	calmLimit = time.Minute
	lastKey   = "data/last"
	lastValue = "last"
)

// faultyRun is one run of TestFaults.
type faultyRun struct {
	*testing.T
	node *embed.Node
	seed uint64
	ctx  context.Context
	end  time.Time // of the faults
	// compacts means that the node compacts its history. Then clients may miss events.
	compacts         bool
	working, leading atomic.Int32

	mu     sync.Mutex // guards the fields below
	conns  []*testconn.Conn
	checks []func(timeline)
}

func testFaults(t *testing.T, seed uint64) {
	defer func() {
		if t.Failed() {
			t.Logf("failed with seed %d", seed)
		}
	}()
	n := testnode.Start(t)
	ctx, cancel := context.WithTimeout(context.Background(), faultsLength+10*calmLimit)
	defer cancel()
	r := &faultyRun{T: t, node: n, seed: seed, ctx: ctx, end: time.Now().Add(faultsLength), compacts: seed%2 == 0}
	var line timeline
	var recorder, workers, followers sync.WaitGroup
	all := n.Client().Watch(ctx, "", client.WithPrefix(), client.WithRev(1))
	recorder.Go(func() { line = record(t, ctx, all, lastKey) })
	for _, f := range []func(*faultyClient){(*faultyClient).write, (*faultyClient).write, (*faultyClient).hold, (*faultyClient).hold, (*faultyClient).hold, (*faultyClient).read, (*faultyClient).add, (*faultyClient).add} {
		c := r.client()
		workers.Go(func() { f(c) })
	}
	for _, f := range []func(*faultyClient){(*faultyClient).watch, (*faultyClient).watchCache, (*faultyClient).observe} {
		c := r.client()
		followers.Go(func() { f(c) })
	}
	from, to := r.client(), r.client()
	followers.Go(func() { from.mirror(to.c) })
	r.compact(all)
	workers.Wait()
	for _, c := range r.conns {
		c.Calm()
	}
	r.finish()
	followers.Wait()
	recorder.Wait()
	for _, check := range r.checks {
		check(line)
	}
}

// compact compacts the history from time to time until the faults end.
func (r *faultyRun) compact(recorder *client.Watcher) {
	random := rand.New(rand.NewPCG(r.seed, 0))
	for last := int64(1); time.Now().Before(r.end); {
		time.Sleep(time.Duration(random.Int64N(int64(10 * time.Second))))
		if rev := recorder.Revision(); r.compacts && rev > last {
			_, err := r.node.Client().Compact(r.ctx, rev)
			must.OK(r, err)
			last = rev
		}
	}
}

// finish checks that the lock and the election are free, and makes the last changes, after which the
// followers end.
func (r *faultyRun) finish() {
	c := r.node.Client()
	s, err := concurrency.NewSession(r.ctx, c)
	must.OK(r, err)
	defer s.Close() // error ignored: the node ends
	ctx, cancel := context.WithTimeout(r.ctx, calmLimit)
	defer cancel()
	if err := concurrency.NewMutex(s, "lock").Lock(ctx); err != nil {
		r.Errorf("nobody holds the lock, and it is not free: %v", err)
	}
	if err := concurrency.NewElection(s, "election").Campaign(ctx, lastValue); err != nil {
		r.Errorf("nobody leads, and the election does not end: %v", err)
	}
	_, err = c.Put(r.ctx, lastKey, "")
	must.OK(r, err)
}

// later adds a check that runs when the timeline is complete.
func (r *faultyRun) later(check func(line timeline)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks = append(r.checks, check)
}

// faultyClient is a client with faults.
type faultyClient struct {
	*faultyRun
	id     int
	c      *client.Client
	random *rand.Rand
}

func (r *faultyRun) client() *faultyClient {
	id := len(r.conns) + 1
	conn := testconn.New(r, r.node.Conn(), r.seed*100+uint64(id), testconn.Faults{Lost: 0.1, Late: 0.1, Down: 0.02, Delay: 12 * time.Second, Broken: 0.05})
	r.conns = append(r.conns, conn)
	c, err := client.NewFromConn(conn)
	must.OK(r, err)
	r.Cleanup(func() { _ = c.Close() })
	return &faultyClient{faultyRun: r, id: id, c: c, random: rand.New(rand.NewPCG(r.seed, uint64(id)))}
}

// upTo returns a random time.
func (f *faultyClient) upTo(d time.Duration) time.Duration {
	return time.Duration(f.random.Int64N(int64(d)))
}

// write writes values that nobody else writes. A write is carried out once, or never if its error
// says so.
func (f *faultyClient) write() {
	for i := 0; time.Now().Before(f.end); i++ {
		time.Sleep(f.upTo(time.Second))
		ctx, cancel := context.WithTimeout(f.ctx, f.upTo(10*time.Second))
		value := fmt.Sprintf("%d.%d", f.id, i)
		key := func() string { return fmt.Sprintf("data/%d", f.random.IntN(5)) }
		var rev int64
		var err error
		switch f.random.IntN(4) {
		case 0:
			_, err = f.c.Delete(ctx, key(), client.WithRange(key()))
			value = ""
		case 1:
			r, e := f.c.Txn(ctx).Then(client.OpDelete(key()), client.OpPut("data/x", value)).Commit()
			rev, err = r.GetHeader().GetRevision(), e
		default:
			r, e := f.c.Put(ctx, key(), value)
			rev, err = r.GetHeader().GetRevision(), e
		}
		cancel()
		if value == "" {
			continue
		}
		f.later(func(line timeline) {
			line = line.below("data/")
			switch n := line.written(value); {
			case err == nil && (n != 1 || line.between(rev, rev).written(value) != 1):
				f.Errorf("%q was acknowledged at revision %d, and written %d times:\n%s", value, rev, n, describe(line))
			case n > 1 || n > 0 && err != nil && !errors.Is(err, client.ErrUnknownOutcome):
				f.Errorf("%q was written %d times after the error: %v", value, n, err)
			}
		})
	}
}

// add adds to a number that others change, too. Each addition is carried out once, or never if its
// error says so.
func (f *faultyClient) add() {
	for i := 0; time.Now().Before(f.end); i++ {
		time.Sleep(f.upTo(time.Second))
		ctx, cancel := context.WithTimeout(f.ctx, f.upTo(5*time.Second))
		id := fmt.Sprintf("%d.%d", f.id, i)
		_, err := concurrency.Transact(ctx, f.c, func(tx *concurrency.Tx) error {
			tx.Put("sum/list", tx.Get("sum/list")+id+" ")
			return nil
		}, concurrency.WithIsolation(concurrency.Isolation(f.random.IntN(3))))
		cancel()
		f.later(func(line timeline) {
			list := strings.Fields(string(line.state(math.MaxInt64 - 1)["sum/list"].GetValue()))
			n := len(list) - len(slices.DeleteFunc(list, func(s string) bool { return s == id }))
			if n > 1 || n == 0 && err == nil || n == 1 && err != nil && !errors.Is(err, client.ErrUnknownOutcome) {
				f.Errorf("%s was added %d times after the error: %v", id, n, err)
			}
		})
	}
}

// lock has the methods that Mutex and Semaphore share.
type lock interface {
	Lock(context.Context) error
	Unlock(context.Context) error
	WhileHeld(context.Context) (context.Context, context.CancelFunc)
	FencingToken() int64
	IsOwner() client.Cmp
}

// hold locks and campaigns with one session after another. Half of the sessions can be lost.
func (f *faultyClient) hold() {
	var s *concurrency.Session
	for time.Now().Before(f.end) {
		if s == nil || s.Err() != nil {
			ttl := shortTTL
			if f.random.IntN(2) == 0 {
				ttl = longTTL
			}
			var err error
			if s, err = concurrency.NewSession(f.ctx, f.c, concurrency.WithTTL(ttl)); err != nil {
				s = nil
				continue
			}
			f.Cleanup(s.Orphan) // it lives on when the last session needs the lock
		}
		ctx, cancel := context.WithTimeout(f.ctx, f.upTo(8*time.Second))
		if f.random.IntN(2) == 0 {
			m := lock(concurrency.NewMutex(s, "lock"))
			if f.random.IntN(2) == 0 {
				m = concurrency.NewSemaphore(s, "lock", 1)
			}
			if m.Lock(ctx) == nil {
				held, done := m.WhileHeld(f.ctx)
				f.work(held, &f.working, "lock/", m.FencingToken(), m.IsOwner())
				done()
				f.release(s, m.Unlock)
			}
		} else {
			e := concurrency.NewElection(s, "election")
			if e.Campaign(ctx, "") == nil {
				leads, done := e.WhileLeader(f.ctx)
				f.proclaim(leads, e)
				f.work(leads, &f.leading, "election/", e.FencingToken(), e.IsLeader())
				done()
				f.release(s, e.Resign)
			}
		}
		cancel()
	}
}

// proclaim proclaims a few values. A value that was proclaimed late does not replace a newer one.
func (f *faultyClient) proclaim(ctx context.Context, e *concurrency.Election) {
	token := e.FencingToken()
	for i := range f.random.IntN(5) {
		ctx, cancel := context.WithTimeout(ctx, f.upTo(20*time.Millisecond))
		_ = e.Proclaim(ctx, fmt.Sprint(i)) // the leadership can be lost
		cancel()
	}
	f.later(func(line timeline) {
		var values []string
		for _, e := range line.below("election/") {
			if e.Kv.CreateRevision == token {
				values = append(values, string(e.Kv.Value))
			}
		}
		if !slices.IsSorted(values) {
			f.Errorf("a leader proclaimed its values in the order %q", values)
		}
	})
}

// work uses a resource while the client is the only holder.
func (f *faultyClient) work(ctx context.Context, holders *atomic.Int32, queue string, token int64, holds client.Cmp) {
	if ctx.Err() != nil {
		return
	}
	if holders.Add(1) > 1 {
		f.Errorf("%s has two holders", queue)
	}
	defer holders.Add(-1)
	for range f.random.IntN(4) {
		select {
		case <-time.After(f.upTo(time.Second)):
		case <-ctx.Done():
			return
		}
		r, err := f.c.Txn(ctx).If(holds).Then(client.OpPut("resource/"+queue, fmt.Sprint(token))).Commit()
		if err != nil || !r.Succeeded {
			continue
		}
		f.later(func(line timeline) {
			if kv := line.below(queue).holder(r.Header.Revision); kv == nil || kv.CreateRevision != token {
				f.Errorf("%s: a holder with token %d wrote at revision %d, but the holder was %v", queue, token, r.Header.Revision, kv)
			}
		})
	}
}

// release calls a function until it succeeds or the session has ended.
func (f *faultyClient) release(s *concurrency.Session, release func(context.Context) error) {
	for s.Err() == nil {
		err := release(f.ctx)
		if err == nil || errors.Is(err, concurrency.ErrNotHeld) && s.Err() != nil {
			return
		}
		if !errors.Is(err, client.ErrUnknownOutcome) && s.Err() == nil {
			f.Errorf("release: %v", err)
			return
		}
	}
}

// read reads from a cache. Get returns a state that is not older than the call, and Present any
// state after the one before.
func (f *faultyClient) read() {
	k := cache.New(f.c, "data/")
	defer k.Close()
	last := int64(0)
	for time.Now().Before(f.end) {
		time.Sleep(f.upTo(time.Second))
		now, err := f.node.Client().Get(f.ctx, "data/")
		must.OK(f, err)
		least, read := now.Header.Revision, k.Get
		if f.random.IntN(2) == 0 {
			least, read = last, k.Present
		}
		r, err := read(f.ctx, "data/", client.WithPrefix())
		if err != nil {
			f.Errorf("read from the cache: %v", err)
			return
		}
		if r.Revision < least {
			f.Errorf("the cache returned revision %d after %d", r.Revision, least)
		}
		last = r.Revision
		f.later(func(line timeline) {
			got := map[string]*kvpb.KeyValue{}
			for _, kv := range r.Pairs {
				got[string(kv.Key)] = kv
			}
			if got, want := describePairs(got), describePairs(line.below("data/").state(r.Revision)); got != want {
				f.Errorf("the cache returned at revision %d:\n%s\nwant:\n%s", r.Revision, got, want)
			}
		})
	}
}

// follow collects events from revision 1 until that of lastKey. next returns the next events from a
// revision on. After a compaction, follow continues with the oldest revision that exists.
func (f *faultyClient) follow(what string, next func(rev int64) ([]*kvpb.Event, error)) {
	var got []*kvpb.Event
	begin := int64(1)
	complete := func(end int64) {
		got, begin := got, begin
		f.later(func(line timeline) {
			if got, want := describe(got), describe(line.below("data/").between(begin, end)); got != want {
				f.Errorf("%s: events from revision %d to %d:\n%s\nwant:\n%s", what, begin, end, got, want)
			}
		})
	}
	for rev := begin; ; {
		events, err := next(rev)
		var compacted *client.CompactedError
		if errors.As(err, &compacted) && compacted.CompactRevision > rev {
			complete(rev - 1)
			got, begin, rev = nil, compacted.CompactRevision, compacted.CompactRevision
			continue
		}
		if err != nil {
			f.Errorf("%s: %v", what, err)
			return
		}
		got = append(got, events...)
		rev = events[len(events)-1].Kv.ModRevision + 1
		if string(events[len(events)-1].Kv.Key) == lastKey {
			complete(rev - 1)
			return
		}
	}
}

// watch follows the data with a watch.
func (f *faultyClient) watch() {
	var w *client.Watcher
	f.follow("watch", func(rev int64) ([]*kvpb.Event, error) {
		if w == nil || f.random.IntN(10) == 0 {
			if w != nil {
				w.Close()
			}
			w = f.c.Watch(f.ctx, "data/", client.WithPrefix(), client.WithRev(rev))
		}
		for {
			r, err := w.Next(f.ctx)
			if err != nil {
				w = nil
				return nil, err
			}
			if len(r.Events) > 0 {
				return r.Events, nil
			}
		}
	})
}

// watchCache follows the data with watchers of a cache.
func (f *faultyClient) watchCache() {
	k := cache.New(f.c, "data/", cache.History(1+f.random.IntN(100)))
	defer k.Close()
	var w *cache.Watcher
	f.follow("watcher of a cache", func(rev int64) ([]*kvpb.Event, error) {
		if w == nil || f.random.IntN(10) == 0 {
			var err error
			if w, err = k.Watch(rev, "data/", client.WithPrefix()); err != nil {
				return nil, err
			}
		}
		r, err := w.Next(f.ctx)
		if err != nil {
			w = nil
		}
		return r.Events, err
	})
}

// observe follows the election. If nothing was compacted, it misses no change.
func (f *faultyClient) observe() {
	var got []concurrency.Leadership
	for l, err := range concurrency.Observe(f.ctx, f.c, "election").All() {
		if err != nil {
			f.Errorf("observe: %v", err)
			return
		}
		got = append(got, l)
		if l.Leader.Value == lastValue {
			break
		}
	}
	f.later(func(line timeline) {
		line = line.below("election/")
		for _, l := range got {
			if want := leader(line.holder(l.Revision)); l.Leader != want {
				f.Errorf("observed %+v, but the leader was %+v", l, want)
			}
		}
		want := line.leaderships(got[0].Revision)
		want = want[:min(len(want), len(got)-1)] // the last leader has resigned meanwhile
		if !f.compacts && !slices.Equal(got[1:], want) {
			f.Errorf("observed %+v\nwant %+v", got[1:], want)
		}
	})
}

// mirror copies the data with one mirror after another. No key of the copy returns to an older
// value, and in the end the copy is equal.
func (f *faultyClient) mirror(to *client.Client) {
	record := []string{"", "progress"}[f.random.IntN(2)] // of all mirrors into this copy
	run := func(limit time.Duration) {
		ctx, cancel := context.WithTimeout(f.ctx, limit)
		defer cancel()
		m := mirror.New(f.c, to, mirror.Keys("data/"), mirror.Into("copy/"), mirror.MaxOps(2+f.random.IntN(6)), mirror.Progress(record),
			mirror.DeleteExtra())
		if err := m.Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
			f.Errorf("mirror: %v", err)
		}
	}
	for time.Now().Before(f.end) && f.ctx.Err() == nil {
		run(f.upTo(20 * time.Second))
	}
	run(3 * calmLimit) // longer than the late requests and finish take
	r, err := f.node.Client().Get(f.ctx, "copy/", client.WithPrefix())
	must.OK(f, err)
	f.later(func(line timeline) {
		copied, source := map[string]string{}, map[string]string{}
		for _, kv := range r.Kvs {
			copied["data/"+strings.TrimPrefix(string(kv.Key), "copy/")] = string(kv.Value)
		}
		for key, kv := range line.below("data/").state(r.Header.Revision) {
			source[key] = string(kv.Value)
		}
		if !maps.Equal(copied, source) {
			f.Errorf("the copy is %v\nwant %v", copied, source)
		}
		if err := line.copied("data/", "copy/"); err != nil {
			f.Errorf("the copy: %v", err)
		}
	})
}
