package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server/lock"
)

// lockKind is a lock and the options with which it is requested.
type lockKind struct {
	name   string
	shared bool // half of the requests are for a shared lock
	limit  int64
	delay  time.Duration
}

// lockKinds returns the locks of a run. There are few, so that several clients want the same one.
func lockKinds() []lockKind {
	return []lockKind{
		{name: lockPrefix + "plain"}, {name: lockPrefix + "plain"}, {name: lockPrefix + "rw", shared: true},
		{name: lockPrefix + "sem", limit: 2}, {name: lockPrefix + "delay", delay: 700 * time.Millisecond},
	}
}

// contender acquires one lock after another. Sometimes it misuses them on purpose.
type contender struct {
	c      *cluster
	book   *lockBook
	name   string
	i      int
	rng    *rand.Rand
	ends   *rand.Rand // draws how members end its streams and connections
	leases int        // number of leases that it has granted
	held   []*claim   // claims that it has held, and may release once more
	lease  *heldLease
	last   lockKind // the last lock that it asked for
	// timedOut means that the last call was given up at its deadline.
	timedOut bool
	limit    chan struct{} // limits the calls that it has given up and that have not returned
}

func newContender(b *lockBook, name string, i int) *contender {
	return &contender{
		c: b.c, book: b, name: name, i: i, rng: rand.New(rand.NewPCG(b.c.seed, uint64(50000+i))), limit: make(chan struct{}, 3),
		ends: rand.New(rand.NewPCG(b.c.seed, uint64(51000+i))),
	}
}

// heldLease is a lease to which a contender attaches its owner keys.
type heldLease struct {
	*lockLease
	ctx    context.Context // ends with the connection, or when renewing stops
	cancel context.CancelFunc
	frozen atomic.Bool // the client does not respond any more, but its connection exists
	// closeByMember ends the connection of a session as its member would. It is nil for other leases.
	closeByMember func()
}

// connection returns the connection of a client to a member. It outlives the workload unless it is
// canceled.
func (l *heldLease) connection(c *cluster, s lockServer) lock.Connection {
	return lock.Connection{Alive: l.ctx, Ping: func() <-chan struct{} {
		response := make(chan struct{})
		c.wg.Go(func() {
			c.waitResumed(s.life, s.i)
			if !l.frozen.Load() {
				close(response)
			}
		})
		return response
	}}
}

func (k *contender) randomUpTo(d time.Duration) time.Duration {
	return time.Duration(k.rng.Int64N(int64(d)))
}

func (k *contender) run() {
	defer k.dropLease()
	for k.c.stop.Err() == nil {
		pause(k.c.stop, k.randomUpTo(600*time.Millisecond))
		switch p := k.rng.IntN(100); {
		case p < 8 && len(k.held) > 0:
			k.unlock(k.held[k.rng.IntN(len(k.held))], true)
		case p < 18:
			k.list()
		default:
			k.lockOnce()
		}
	}
}

// lockOnce acquires a lock, uses it, and usually releases it.
func (k *contender) lockOnce() {
	kind := lockKinds()[k.rng.IntN(len(lockKinds()))]
	if k.rng.IntN(2) == 0 && k.last.name != "" {
		kind = k.last // with the same lease this is the same owner key with another token
	}
	k.last = kind
	x := &claim{by: k.name, name: kind.name, mode: lockMode{limit: kind.limit}}
	x.mode.shared = kind.shared && k.rng.IntN(2) == 0
	switch p := k.rng.IntN(10); {
	case p < 2:
		x.method = byTry
	case p < 4:
		x.method = byStream
	case p < 6 && !kind.shared && kind.limit == 0 && kind.delay == 0:
		x.method = byTxn
	default:
		x.method = byCall
	}
	if !k.ensureLease(x.method == byTxn) {
		return
	}
	x.lease = k.lease.lockLease
	switch x.method {
	case byTxn:
		k.lockByTxn(x)
	case byStream:
		k.ask(x, k.hold(kind))
	default:
		k.ask(x, k.lock(kind))
	}
	k.finish(x)
}

// ensureLease makes sure that the contender has a lease: one that it renews itself, or a session of
// the server unless own is set. It reports whether that succeeded.
func (k *contender) ensureLease(own bool) bool {
	if k.lease != nil && k.lease.lockLease.ttl > 0 && k.lease.mayEnd == never && k.rng.IntN(3) > 0 {
		return true // use the same lease again
	}
	k.dropLease()
	if !own && k.rng.IntN(3) == 0 {
		ctx, cut := context.WithCancelCause(context.Background())
		k.lease = &heldLease{lockLease: k.book.addLease(0, 0, 0), ctx: ctx, cancel: func() { cut(nil) }, closeByMember: func() { cut(errClosedByMember) }}
		return true
	}
	ctx, cut := context.WithCancel(k.c.stop)
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		cut()
		return false
	}
	k.leases++
	limit, cancel := within(k.c.stop, s.life, 3*time.Second)
	defer cancel()
	call, ttl := k.c.now(), k.c.shape.leaseTTL
	k.c.waitResumed(limit, s.i)
	r, err := s.node.Leases().LeaseGrant(limit, &rpcpb.LeaseGrantRequest{
		ID: int64(100_000_000*(k.i+1) + k.leases), TTL: int64(ttl[0] + k.rng.IntN(ttl[1]-ttl[0]+1)),
	})
	if err != nil || limit.Err() != nil {
		cut()
		return false
	}
	d := time.Duration(r.TTL) * time.Second
	k.lease = &heldLease{lockLease: k.book.addLease(r.ID, d, call+k.c.shape.shortest(d)), ctx: ctx, cancel: cut}
	held, rng := k.lease, rand.New(rand.NewPCG(k.c.seed, uint64(1_000_000*(k.i+1)+k.leases)))
	k.c.wg.Go(func() { k.renew(held, rng) })
	return true
}

// renew renews a lease until the contender drops it, in one of four cases too rarely.
func (k *contender) renew(l *heldLease, rng *rand.Rand) {
	between := l.ttl / 4
	if rng.IntN(4) == 0 {
		between = l.ttl * 3 / 4
	}
	for l.ctx.Err() == nil {
		pause(l.ctx, between/2+time.Duration(rng.Int64N(int64(between))))
		s, ok := k.c.pickLocks(rng)
		if !ok || l.ctx.Err() != nil {
			continue
		}
		ctx, cancel := within(l.ctx, s.life, l.ttl/4+100*time.Millisecond)
		call := k.c.now()
		k.c.waitResumed(ctx, s.i)
		_, err := s.node.Leases().LeaseRenew(ctx, l.id)
		k.c.waitResumed(ctx, s.i)
		if err == nil && ctx.Err() == nil {
			k.book.change(func() { l.lockLease.alive = max(l.lockLease.alive, call+k.c.shape.shortest(l.ttl)) })
		}
		cancel()
		if errors.Is(err, errs.ErrLeaseNotFound) {
			k.book.change(func() { l.ended = min(l.ended, k.c.now()) })
			return
		}
	}
}

// dropLease stops renewing the lease, or ends the connection of a session. Instead of the latter,
// the client may freeze. Then its connection exists until the end of the run.
func (k *contender) dropLease() {
	if k.lease == nil {
		return
	}
	if k.lease.ttl == 0 {
		k.book.allowEnd(k.lease.lockLease)
	}
	if k.lease.ttl == 0 && k.rng.IntN(2) == 0 {
		k.lease.frozen.Store(true)
	} else {
		k.lease.cancel()
	}
	k.lease = nil
}

// leaveLease is what a client does with its lease after it did not get a lock. If it gave up at the
// deadline of its call, the client may keep the connection of a session, and respond on it. Then it
// does not know that it may hold the lock.
func (k *contender) leaveLease() {
	switch {
	case k.lease == nil:
	case k.lease.ttl == 0 && k.timedOut && k.rng.IntN(4) > 0:
		k.book.allowEnd(k.lease.lockLease)
		k.lease = nil
	case k.lease.ttl == 0 || k.rng.IntN(2) == 0:
		k.dropLease()
	}
}

// lockCall is a call of the lock service for a claim. It runs on its own goroutine.
type lockCall func(ctx context.Context, s lockServer, x *claim, l *heldLease) error

// ask makes a call and waits for its answer. It returns earlier when the contender's timeout ends,
// or when a stream reports that the lock is held.
func (k *contender) ask(x *claim, f lockCall) {
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		x.call, x.err = k.c.now(), "no member runs"
		return
	}
	timeout := 200*time.Millisecond + k.randomUpTo(1500*time.Millisecond)
	if k.rng.IntN(3) == 0 {
		timeout = 8 * time.Second
	}
	x.member = s.i
	l := k.lease
	ctx, cancel := within(k.c.stop, s.life, timeout)
	if x.method == byStream { // timeout ends when the stream reports that the lock is held
		cancel()
		ctx, cancel = within(k.c.stop, s.life, 30*time.Second)
	}
	k.limit <- struct{}{}
	k.book.claim(x)
	done := make(chan struct{})
	k.c.wg.Go(func() {
		defer func() { cancel(); <-k.limit }()
		k.c.waitResumed(ctx, s.i)
		err := f(ctx, s, x, l)
		k.c.waitResumed(ctx, s.i)
		k.book.change(func() {
			x.back, x.lastRev, x.running = k.c.now(), s.node.Revision(), s.running()
			switch {
			case err != nil:
				x.err = err.Error()
			case x.method == byStream || ctx.Err() == nil:
				if x.method != byStream {
					x.known, x.heldAt = true, k.c.now()
				}
			default:
				x.err = "the answer was too late"
			}
		})
		// A member whose WAL has failed refuses calls shortly before it reports that it ends. A damaged one refuses them, too.
		time.Sleep(time.Millisecond)
		serves := s.running() && k.c.all()[s.i].stands() != damaged
		k.book.change(func() { x.running = x.running && serves })
		close(done)
	})
	k.await(x, ctx, cancel, done, timeout)
	k.timedOut = errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// await waits for the end of a call. In one of twelve cases it revokes the lease meanwhile.
func (k *contender) await(x *claim, ctx context.Context, cancel context.CancelFunc, done <-chan struct{}, timeout time.Duration) {
	revoke := never
	if k.rng.IntN(12) == 0 {
		revoke = k.randomUpTo(timeout)
	}
	revoking, late := time.NewTimer(revoke), time.NewTimer(timeout)
	defer revoking.Stop()
	defer late.Stop()
	for {
		select {
		case <-done:
			return
		case <-ctx.Done():
			k.book.change(func() { x.gaveUp = k.c.now() })
			return
		case <-late.C:
			if x.method == byStream {
				cancel()
			}
		case <-x.acquired:
			rest := 200*time.Millisecond + k.randomUpTo(2*time.Second)
			k.c.wg.Go(func() { k.endStream(x, rest, done, cancel) })
			return
		case <-revoking.C:
			k.revoke()
		}
	}
}

// endStream ends a stream that holds a lock after some time.
func (k *contender) endStream(x *claim, rest time.Duration, done <-chan struct{}, cancel context.CancelFunc) {
	until := time.NewTimer(rest)
	defer until.Stop()
	select {
	case <-until.C:
		k.book.change(func() { x.streamEnd = min(x.streamEnd, k.c.now()) })
		cancel()
	case <-done:
	}
}

// revoke revokes the contender's own lease.
func (k *contender) revoke() {
	if k.lease == nil || k.lease.ttl == 0 {
		return
	}
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		return
	}
	l := k.lease
	k.book.allowEnd(l.lockLease)
	ctx, cancel := within(k.c.stop, s.life, 2*time.Second)
	defer cancel()
	k.c.waitResumed(ctx, s.i)
	_, err := s.node.Leases().LeaseRevoke(ctx, &rpcpb.LeaseRevokeRequest{ID: l.id})
	k.c.waitResumed(ctx, s.i)
	if err == nil && ctx.Err() == nil || errors.Is(err, errs.ErrLeaseNotFound) {
		k.book.change(func() { l.ended = min(l.ended, k.c.now()) })
	}
}

// lock returns a call of Lock.
func (k *contender) lock(kind lockKind) lockCall {
	ttl := k.sessionTTL()
	return func(ctx context.Context, s lockServer, x *claim, l *heldLease) error {
		r, err := s.locks.Lock(ctx, l.connection(k.c, s), &lockpb.LockRequest{
			Name: []byte(x.name), Lease: l.id, Try: x.method == byTry, Shared: x.mode.shared, Limit: x.mode.limit,
			LockDelayMs: kind.delay.Milliseconds(), Ttl: ttl,
		})
		if err != nil {
			return err
		}
		k.book.change(func() {
			if x.held = r.Acquired; x.held {
				x.key, x.token, x.rev = string(r.Key), r.FencingToken, r.Header.Revision
				x.until = k.leaseEnd(x, ttl, k.c.now(), r.RemainingTtlMs)
				x.lease.setID(r.Lease)
			} else {
				x.rev = r.Header.Revision
			}
		})
		return nil
	}
}

// leastTTL is the minimum TTL that a member grants: one and a half election timeouts, rounded up to
// seconds.
const leastTTL = 2 * time.Second

// leaseEnd returns the earliest time at which the lease of a claim may expire, given that a member
// reported a remaining TTL of left milliseconds at the time at. It returns 0 if the remaining TTL
// is 0.
//
// The answering member counts the remaining TTL down by its own clock, from the last time it asked
// or renewed. The lease expires by the clock of the leader, which may have run faster since that
// time. So leaseEnd subtracts the largest effect that clocks can have on the whole TTL. For a
// session, that is the requested TTL.
func (k *contender) leaseEnd(x *claim, asked int64, at time.Duration, left int64) time.Duration {
	if left <= 0 {
		return 0
	}
	ttl := x.lease.ttl
	if ttl == 0 {
		ttl = max(time.Duration(asked)*time.Second, leastTTL)
	}
	return at + time.Duration(left)*time.Millisecond - (ttl - k.c.shape.shortest(ttl))
}

func (k *contender) sessionTTL() int64 {
	ttl := k.c.shape.leaseTTL
	return int64(ttl[0] + k.rng.IntN(ttl[1]-ttl[0]+1))
}

// finish is what a contender does after a claim has been answered or given up.
func (k *contender) finish(x *claim) {
	held := false
	k.book.change(func() { held = x.known && x.held })
	if !held {
		k.leaveLease()
		return
	}
	if before := k.earlierClaim(x); before != nil && k.rng.IntN(2) == 0 {
		k.unlock(before, true)
	}
	k.held = append(k.held, x)
	k.maybeCloseSession(x)
	k.use(x, 1200*time.Millisecond)
	switch p := k.rng.IntN(10); {
	case p < 5:
		for range 3 {
			if k.unlock(x, false) && k.rng.IntN(4) > 0 {
				break
			}
			pause(k.c.stop, k.randomUpTo(300*time.Millisecond))
		}
	case p < 6:
		k.revoke()
		k.dropLease()
	case p < 8: // cut off; it does not know that, and continues to write
		k.dropLease()
		k.use(x, 8*time.Second)
	default: // it forgets to release the lock
		if k.rng.IntN(2) == 0 {
			k.dropLease()
		}
	}
	if k.lease != nil && k.lease.ttl == 0 {
		k.dropLease() // a session is for one lock only
	}
}

// earlierClaim returns an earlier claim with the same owner key, or nil if there is none. Releasing
// it late must not affect x.
func (k *contender) earlierClaim(x *claim) *claim {
	for _, o := range slices.Backward(k.held) {
		if o.key == x.key && o.token != x.token {
			return o
		}
	}
	return nil
}

// use writes to the protected resource for some time.
func (k *contender) use(x *claim, most time.Duration) {
	if x.mode != (lockMode{}) || x.name == lockPrefix+"rw" {
		pause(k.c.stop, k.randomUpTo(most))
		return
	}
	for end := k.c.now() + k.randomUpTo(most); k.c.now() < end && k.c.stop.Err() == nil; {
		if !k.book.write(x) {
			return // the resource has refused an old token
		}
		pause(k.c.stop, k.randomUpTo(300*time.Millisecond))
	}
}

// unlock releases a claim, even if the lock is already lost. If late is not set, it sometimes omits
// the token, as in the v3 API.
func (k *contender) unlock(x *claim, late bool) bool {
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		return false
	}
	token := x.token
	if !late && k.rng.IntN(4) == 0 {
		token = 0
	}
	ctx, cancel := within(k.c.stop, s.life, 2*time.Second)
	defer cancel()
	rel := k.book.release(k.name, s.i, x, token)
	k.c.waitResumed(ctx, s.i)
	var rev int64
	var err error
	if x.method == byTxn {
		rev, err = deleteIf(ctx, s, x)
	} else {
		var r *lockpb.UnlockResponse
		r, err = s.locks.Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(x.key), FencingToken: token})
		if err == nil {
			rev = r.Header.Revision
		}
	}
	k.c.waitResumed(ctx, s.i)
	if err == nil && ctx.Err() != nil {
		err = fmt.Errorf("the answer was too late")
	}
	return k.book.done(rel, rev, err)
}

// list requests the holders and waiters of a lock.
func (k *contender) list() {
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		return
	}
	ctx, cancel := within(k.c.stop, s.life, 2*time.Second)
	defer cancel()
	x := &lockList{name: lockKinds()[k.rng.IntN(len(lockKinds()))].name, member: s.i, call: k.c.now(), stale: k.rng.IntN(3) == 0}
	k.c.waitResumed(ctx, s.i)
	r, err := s.locks.List(ctx, &coorddpb.ListLocksRequest{Name: []byte(x.name), Serializable: x.stale})
	k.c.waitResumed(ctx, s.i)
	if err != nil || ctx.Err() != nil {
		return
	}
	x.back, x.rev = k.c.now(), r.Header.Revision
	for _, e := range r.Holders {
		x.holders = append(x.holders, e.FencingToken)
	}
	for _, e := range r.Waiters {
		x.waiters = append(x.waiters, e.FencingToken)
	}
	k.book.change(func() { k.book.lists = append(k.book.lists, x) })
}
