package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server"
)

// registerPrefix is the prefix of the keys of registers.
const registerPrefix = "r/"

// client reads and writes registers until the workload ends.
type client struct {
	c      *cluster
	id     int
	rng    *rand.Rand
	puts   int
	writes uint64            // that have an id
	last   map[string]string // last known values, for conditions that may hold
}

func newClient(c *cluster, id int) *client {
	return &client{c: c, id: id, rng: rand.New(rand.NewPCG(c.seed, uint64(10000+id))), last: map[string]string{}}
}

func (k *client) run() {
	for k.c.stop.Err() == nil {
		pause(k.c.stop, time.Duration(k.rng.Int64N(int64(k.c.shape.think))))
		m, n, life := k.c.pick(k.rng)
		if n == nil {
			continue
		}
		r := k.request()
		if id, ok := k.identity(n.BeginWrites()); ok && r.mayWrite() && k.rng.IntN(8) == 0 {
			k.learn(k.repeat(r, id))
			continue
		}
		stop, timeout, owed := k.c.stop, time.Duration(500+k.rng.IntN(3500))*time.Millisecond, k.c.healthy.Load()
		if owed { // wait as long as the member does, even after the workload has ended
			stop, timeout = context.Background(), recovery
		}
		ctx, cancel := within(stop, life, timeout)
		o := k.c.do(ctx, k.id, m, n, r)
		o.mustAnswer = owed
		cancel()
		k.learn(o)
	}
}

// within returns a context that ends with the contexts stop and life, and after d.
func within(stop, life context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(life, d)
	end := context.AfterFunc(stop, cancel)
	return ctx, func() { end(); cancel() }
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// backOff waits briefly before the next attempt after an immediate failure. Virtual time advances
// only while all goroutines are blocked. A loop without a pause could keep a member from ever
// finishing its slow disk operations.
func backOff(ctx context.Context) { pause(ctx, 10*time.Millisecond) }

func (k *client) key() string { return fmt.Sprint(registerPrefix, k.rng.IntN(k.c.shape.keys)) }

// value returns a value that no other request puts.
func (k *client) value() string {
	k.puts++
	return fmt.Sprintf("%d.%d", k.id, k.puts)
}

func (k *client) learn(o *op) {
	if !o.known || o.req.at > 0 {
		return
	}
	for i, a := range o.req.actions(o.succeeded) {
		switch a.kind {
		case get:
			k.last[a.key] = o.results[i].cell.Value
		case put:
			k.last[a.key] = a.value
		default:
			k.last[a.key] = ""
		}
	}
}

// request draws the next request.
func (k *client) request() request {
	switch p := k.rng.IntN(100); {
	case p < 25:
		return request{then: []action{{kind: put, key: k.key(), value: k.value()}}}
	case p < 45:
		return request{then: []action{{kind: get, key: k.key()}}}
	case p < 52:
		return request{then: []action{{kind: get, key: k.key()}}, serializable: true}
	case p < 60:
		return request{then: []action{{kind: remove, key: k.key()}}}
	case p < 64:
		return k.list()
	case p < 70: // several registers in one transaction
		return request{then: k.actions(func(string) action { return action{kind: get} }), serializable: k.rng.IntN(4) == 0}
	}
	r := request{then: k.actions(k.any), orElse: k.actions(func(string) action { return action{kind: get} })}
	for range k.rng.IntN(3) {
		key := k.key()
		r.conds = append(r.conds, compare{key, k.last[key]})
	}
	if len(r.conds) == 0 {
		r.orElse = nil
	}
	return r
}

// list draws a range of registers, to be read at the newest or at an old revision.
func (k *client) list() request {
	r := request{listed: true, serializable: k.rng.IntN(4) == 0}
	first := k.rng.IntN(k.c.shape.keys)
	for i := range 1 + k.rng.IntN(k.c.shape.keys-first) {
		r.then = append(r.then, action{kind: get, key: fmt.Sprint(registerPrefix, first+i)})
	}
	if k.rng.IntN(2) == 0 {
		r.at = max(1, k.c.ledger.complete()-int64(k.rng.ExpFloat64()*60))
	}
	return r
}

func (k *client) any(string) action {
	switch k.rng.IntN(5) {
	case 0:
		return action{kind: get}
	case 1:
		return action{kind: remove}
	}
	return action{kind: put, value: k.value()}
}

// actions draws one to three keys with an action each.
func (k *client) actions(draw func(key string) action) (out []action) {
	for i, n := range k.rng.Perm(k.c.shape.keys) {
		if i > k.rng.IntN(3) {
			break
		}
		key := fmt.Sprint(registerPrefix, n)
		a := draw(key)
		a.key = key
		out = append(out, a)
	}
	return out
}

// compactor compacts the history from time to time, and compares the checksums of the members.
type compactor struct {
	c      *cluster
	rng    *rand.Rand
	hashes map[[2]int64]hashed // by revision and compacted revision
	asked  []compaction
}

// compaction is a request to compact up to a revision.
type compaction struct {
	at  time.Duration
	rev int64
}

// taken reports whether a compaction may have removed the history before a revision by a given
// time.
func (k *compactor) taken(rev int64, by time.Duration) bool {
	for _, c := range k.asked {
		if c.rev >= rev && c.at <= by {
			return true
		}
	}
	return false
}

type hashed struct {
	hash   uint32
	member string
}

func newCompactor(c *cluster) *compactor {
	return &compactor{c: c, rng: rand.New(rand.NewPCG(c.seed, 20000)), hashes: map[[2]int64]hashed{}}
}

func (k *compactor) run() {
	for k.c.stop.Err() == nil {
		pause(k.c.stop, time.Duration(k.rng.Int64N(int64(k.c.shape.compactEvery))))
		k.compare(false)
		if _, n, life := k.c.pick(k.rng); n != nil {
			k.compact(n, life)
			k.compare(false)
		}
	}
}

// compact compacts revisions that the ledger already contains, so that no event is lost for all
// watchers.
func (k *compactor) compact(n *server.Node, life context.Context) {
	rev := min(n.Revision(), k.c.ledger.complete()) - int64(k.rng.ExpFloat64()*60)
	if rev < 2 {
		return
	}
	ctx, cancel := within(k.c.stop, life, 3*time.Second)
	defer cancel()
	k.asked = append(k.asked, compaction{k.c.now(), rev})
	_, err := n.Compact(ctx, &rpcpb.CompactionRequest{Revision: rev, Physical: k.rng.IntN(2) == 0})
	if err == nil {
		k.c.timeline.add("compact", "at revision %d", rev)
		k.c.count(func(s *Stats) { s.Compactions++ })
	}
	if errors.Is(err, errs.ErrFutureRev) {
		k.c.violate("compaction at revision %d was refused as a future revision, although it was seen", rev)
	}
}

// compare asks all running members for the checksum at the newest revision that all of them have.
// If must is set, each of them must return one.
func (k *compactor) compare(must bool) {
	rev := int64(1 << 62)
	for _, m := range k.c.all() {
		if n, _ := m.live(); n != nil {
			rev = min(rev, n.Revision())
		}
	}
	for _, m := range k.c.all() {
		n, life := m.live()
		if n == nil {
			continue
		}
		r, err := n.HashKV(life, rev)
		if life.Err() != nil {
			continue
		}
		if err != nil {
			if m.stands() == damaged && (errors.Is(err, errs.ErrDiverged) || isDamageError(err)) {
				continue
			}
			// The revision may be compacted meanwhile, and the member may install a snapshot.
			if must || !errors.Is(err, errs.ErrCompacted) && !errors.Is(err, errs.ErrFutureRev) && !errors.Is(err, errs.ErrStopped) {
				k.c.violate("HashKV at revision %d failed at %s: %v", rev, m.name, err)
			}
			continue
		}
		k.c.count(func(s *Stats) { s.Hashes++ })
		at := [2]int64{r.HashRevision, r.CompactRevision}
		first, seen := k.hashes[at]
		if !seen {
			k.hashes[at] = hashed{r.Hash, m.name}
		} else if first.hash != r.Hash {
			k.c.violate("HashKV at revision %d, compacted at %d: %d at %s, %d at %s", at[0], at[1], r.Hash, m.name, first.hash, first.member)
		}
	}
}
