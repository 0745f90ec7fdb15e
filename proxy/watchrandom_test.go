package proxy_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

var watchSeeds = flag.Uint64("watch.seeds", 0, "number of seeds of the tests with random watches; 0 = 5, or 1 with -short")

// Streams through proxies keep the promises of the model.
func TestRandomWatchesThroughProxies(t *testing.T) { randomWatches(t, true) }

// Streams to members keep them too, so the model demands no more than a member does.
func TestRandomWatchesAtMembers(t *testing.T) { randomWatches(t, false) }

// randomWatches runs the seeds. A seed determines the calls and the faults, but not the order of goroutines.
func randomWatches(t *testing.T, proxied bool) {
	first, seeds := testenv.SeedOr(t, 0), uint64(5)
	if testing.Short() {
		seeds = 1
	}
	for i := range cmp.Or(*watchSeeds, seeds) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newWatchRun(t, testenv.SeedOr(t, first+i), proxied).run() })
		})
	}
}

// watchRun is the random calls and faults of one seed.
type watchRun struct {
	*watchWorld
	random   *rand.Rand
	proxied  bool
	periodic bool     // the members send periodic notifications often
	servers  []string // the addresses for clients
	clients  []*watchClient
	asked    map[*watchClient]request // the last request for progress on each stream
	heal     func()                   // ends the present fault
}

// request is a request for progress.
type request struct {
	notices  int // number of notifications before it
	watchers []*modelWatcher
}

func newWatchRun(t *testing.T, seed uint64, proxied bool) *watchRun {
	r := &watchRun{
		random:  rand.New(rand.NewPCG(seed, 0)),
		proxied: proxied,
		servers: []string{memberAddress(0), memberAddress(1), memberAddress(2)},
		asked:   map[*watchClient]request{},
		heal:    func() {},
	}
	interval := time.Hour
	if r.periodic = r.random.IntN(2) == 0; r.periodic {
		interval = 100 * time.Millisecond
	}
	r.watchWorld = newWatchWorld(t, interval)
	for i := range 3 { // so watches at different members are never in step
		r.links.Impair(func(from, to string) bool { return from == testnode.Name(i) && !isMember(to) }, testbed.Fault{Delay: r.upTo(8)})
	}
	if proxied {
		r.servers = []string{r.startProxy("p0", 0), r.startProxy("p1", 64<<10)}
	}
	for range 3 {
		r.clients = append(r.clients, r.connect(pick(r.random, r.servers...)))
	}
	return r
}

func isMember(host string) bool { return host[0] == 'm' }

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// upTo returns a time of 1 to n milliseconds.
func (r *watchRun) upTo(n int) time.Duration {
	return time.Duration(1+r.random.IntN(n)) * time.Millisecond
}

func (r *watchRun) run() {
	writes := rand.New(rand.NewPCG(r.random.Uint64(), 0))
	stop := r.background(func() { r.randomWrite(writes) })
	for i := 0; i < 250 && !r.t.Failed(); i++ {
		r.step(pick(r.random, r.clients...))
		if r.random.IntN(2) == 0 {
			time.Sleep(r.upTo(20))
		}
	}
	stop()
	r.heal()
	for _, c := range r.clients {
		r.awaitLastAnswer(c)
		r.catchUp(c)
	}
	r.checkAnswers()
}

// randomWrite changes the cluster, and then pauses. The keys below a/ change often, b rarely, and q never.
func (r *watchRun) randomWrite(random *rand.Rand) {
	switch n := random.IntN(400); {
	case n < 200:
		r.put(pick(random, 1, 1, 20<<10), pick(random, "a/1", "a/2", "a/3"))
	case n < 240:
		r.put(1, "a/1", "a/3", "b")
	case n < 260:
		r.deletePrefix(pick(random, "a/", "a/1", "b"))
	case n < 268:
		r.compact(random.Int64N(40))
	case n < 269: // the previous pairs of the deletion need fragments
		for _, key := range []string{"a/1", "a/2", "a/3"} {
			r.put(750<<10, key)
		}
		r.deletePrefix("a/")
	default:
		r.put(1, "unwatched")
	}
	time.Sleep(pick[time.Duration](random, 0, 1, 1, 1, 1, 2, 2, 5, 5, 60) * time.Millisecond)
}

// step makes one call of a client, or causes a fault.
func (r *watchRun) step(c *watchClient) {
	id := 1 + r.random.Int64N(6)
	switch n := r.random.IntN(100); {
	case n < 35: // the new watcher gets the id of the old one
		c.cancel(func(w *modelWatcher) bool { return w.req.WatchId == id })
		c.watch(r.randomRequest(id))
	case n < 43:
		c.cancel(func(w *modelWatcher) bool { return w.req.WatchId == id })
	case n < 50:
		c.cancel(func(w *modelWatcher) bool { return w.dead || w.next > r.store.rev+1 })
	case n < 85:
		r.mu.Lock()
		watchers := c.wanted()
		r.mu.Unlock()
		r.asked[c] = request{c.ask(), watchers}
	case n < 90:
		c.pause(r.upTo(300))
	case n < 92:
		c.reconnect(pick(r.random, r.servers...))
		delete(r.asked, c)
	case n < 93 && r.proxied:
		r.replaceProxy()
	case n < 96: // a proxy's cache shares the watches of clients; errors during faults do not matter
		req := &rpcpb.RangeRequest{Key: []byte("b"), Serializable: true}
		_, _ = services.NewKVClient(c.conn).Range(r.t.Context(), req)
	default:
		r.heal()
		r.heal = r.fault()
	}
}

// replaceProxy lets all clients resume their watches at a new proxy, as after a restart.
func (r *watchRun) replaceProxy() {
	i := r.random.IntN(len(r.servers))
	r.servers[i] = r.startProxy(fmt.Sprint("p", len(r.meters)), int64(i)*64<<10)
	for _, c := range r.clients {
		c.reconnect(r.servers[i])
		delete(r.asked, c)
	}
}

func (r *watchRun) randomRequest(id int64) *rpcpb.WatchCreateRequest {
	keys := pick(r.random, [2]string{"a/", "a0"}, [2]string{"a/", "a0"}, [2]string{"a/1"}, [2]string{"b"}, [2]string{"q"})
	head := r.head()
	old := max(head-r.random.Int64N(50), 1)
	req := &rpcpb.WatchCreateRequest{
		WatchId:        id,
		Key:            []byte(keys[0]),
		RangeEnd:       []byte(keys[1]),
		StartRevision:  pick(r.random, 0, 0, 0, 0, old, old, old, old, 1, head, head+1, head+1, head+2, head+20, head+1<<20),
		PrevKv:         r.random.IntN(3) == 0,
		Fragment:       r.random.IntN(2) == 0,
		ProgressNotify: r.random.IntN(2) == 0,
	}
	if r.random.IntN(6) == 0 {
		req.Filters = append(req.Filters, pick(r.random, rpcpb.WatchCreateRequest_NOPUT, rpcpb.WatchCreateRequest_NODELETE))
	}
	return req
}

// fault lets a member lag, or makes the proxies leave it.
func (r *watchRun) fault() (heal func()) {
	member := testnode.Name(r.random.IntN(3))
	if r.random.IntN(2) == 0 {
		return r.links.Impair(func(from, to string) bool { return isMember(from) && to == member }, testbed.Fault{Delay: r.upTo(30)})
	}
	upstream := func(from, to string) bool { return from[0] == 'p' && to == member }
	defer r.links.Break(upstream)
	return r.links.Impair(upstream, testbed.Fault{DialErr: errors.New("no route")})
}

// awaitLastAnswer waits for the answer to the last request for progress. A member ignores a request while a watcher
// is behind. A proxy must answer later, because its watchers can be behind when those of a member would not.
func (r *watchRun) awaitLastAnswer(c *watchClient) {
	asked := r.asked[c]
	r.await("answer to the last request for progress", func() bool {
		if len(c.creating) > 0 {
			return false
		}
		remains := slices.ContainsFunc(asked.watchers, func(w *modelWatcher) bool { return !w.closing && !w.dead })
		waits := slices.ContainsFunc(c.wanted(), func(w *modelWatcher) bool { return w.future })
		return c.notices > asked.notices || !r.proxied || !remains || waits
	})
}

// catchUp cancels the watchers that prevent an answer, and requests progress until all others have every event.
func (r *watchRun) catchUp(c *watchClient) {
	head := r.head()
	c.watch(&rpcpb.WatchCreateRequest{WatchId: 7, Key: []byte("a/1")})
	c.watch(&rpcpb.WatchCreateRequest{WatchId: 8, Key: []byte("quiet"), StartRevision: head + 1})
	stop := r.background(func() {
		c.cancel(func(w *modelWatcher) bool { return w.dead || w.next > head+1 })
		c.ask()
		time.Sleep(100 * time.Millisecond)
	})
	defer stop()
	r.await("end of the old events", func() bool {
		return len(c.creating) == 0 && !slices.ContainsFunc(c.wanted(), func(w *modelWatcher) bool {
			return w.dead || len(w.claims) == 0 || w.next != head+1
		})
	})
}

// checkAnswers checks that streams which have caught up get their notifications.
func (r *watchRun) checkAnswers() {
	time.Sleep(5 * time.Second) // repeated requests get their answers
	r.put(1, "unwatched")
	time.Sleep(time.Second) // all members apply the write
	for _, c := range r.clients {
		r.await("periodic notification", func() bool {
			late := func(w *modelWatcher) bool { return w.req.ProgressNotify && w.next <= r.store.rev }
			return !r.periodic || !slices.ContainsFunc(c.wanted(), late)
		})
		c.askOnce("at rest", r.head())
	}
	for i, m := range r.meters {
		if got := m.get(); got.streams > 1 {
			r.t.Errorf("at rest, proxy %d has %d watch streams", i, got.streams)
		}
	}
	stop := r.background(func() {
		r.put(1, "a/1")
		time.Sleep(time.Millisecond)
	})
	defer stop()
	time.Sleep(20 * time.Millisecond)
	for _, c := range r.clients {
		c.askOnce("under load", 0)
	}
	c := r.clients[0]
	before := c.ask()
	c.watch(&rpcpb.WatchCreateRequest{WatchId: 9, Key: []byte("b"), StartRevision: 1 << 30})
	r.await("answer before a watcher of the future", func() bool { return c.notices > before && len(c.creating) == 0 })
}
