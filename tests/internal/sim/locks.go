package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/server/lock"
)

// This file contains the records of requests for locks and elections. Contenders and candidates
// write them to the lockBook. lockChecker reads them when the run has ended.

// Prefixes of the names of locks and of elections.
const (
	lockPrefix     = "l/"
	electionPrefix = "e/"
)

// never is later than any time of a run.
const never = time.Duration(math.MaxInt64)

// method is how a client asks for a lock or an election.
type method string

const (
	byCall     method = "Lock"     // a call of the lock service that waits
	byTry      method = "TryLock"  // a call that does not wait
	byStream   method = "Hold"     // a stream that reports when the lock is lost
	byTxn      method = "Txn"      // transactions, like package concurrency of the client
	byCampaign method = "Campaign" // a call of the election service
)

// lockMode is how a lock is shared. The zero value is exclusive.
type lockMode struct {
	shared bool
	limit  int64 // for a semaphore, otherwise 0
}

// lockLease is what a client knows about a lease to which owner keys are attached. The mutex of the
// lockBook guards it.
type lockLease struct {
	id int64 // 0 if not known yet
	// ttl is 0 for a session, which a member creates and renews.
	ttl time.Duration
	// alive is the time until which the lease lasts at least, unless mayEnd is earlier.
	alive time.Duration
	// mayEnd is when a client asked for a revoke or the connection ended, or never. From this time on
	// the lease may end at any time.
	mayEnd time.Duration
	// ended is a time at which the lease had certainly ended, or never.
	ended time.Duration
}

// setID sets the id of a session, which the client learns with the first answer.
func (x *lockLease) setID(id int64) {
	if x.id == 0 {
		x.id = id
	}
}

// claim is one attempt to acquire a lock or to be elected, and its outcome.
type claim struct {
	by     string
	member int
	name   string
	method method
	mode   lockMode
	value  string // value of a candidate
	lease  *lockLease

	call, back time.Duration
	gaveUp     time.Duration // when the client stopped waiting for an answer
	known      bool          // an answer was received
	held       bool          // the answer was that the claim holds the lock
	heldAt     time.Duration // when that answer was received
	key        string
	token, rev int64
	until      time.Duration // the lease lasts at least until this time, according to the answers
	lastRev    int64         // revision of the member when the call ended
	running    bool          // the member still ran in the same life, and could write, when the call ended
	err        string

	acquired  chan struct{} // closed when a stream first reports that the lock is held
	lost      time.Duration // when the client of a stream knew that the lock is lost; or never
	reason    string        // reason that the stream reported
	lostAt    int64         // revision of that report
	streamEnd time.Duration // when the client ended the stream, which releases the lock; or never
	kept      bool          // the member ended the stream after it had named the owner key, so the key stays
}

func (k *claim) String() string {
	s := fmt.Sprintf("%s at %s, %.4fs to %.4fs: %s %s", k.by, memberName(k.member), k.call.Seconds(), k.back.Seconds(), k.method, k.name)
	if k.mode.shared {
		s += " shared"
	}
	if k.mode.limit > 0 {
		s += fmt.Sprintf(" limit %d", k.mode.limit)
	}
	if k.lease.id != 0 {
		s += fmt.Sprintf(" lease %x", k.lease.id)
	}
	switch {
	case k.known && k.held:
		s += fmt.Sprintf(" → acquired with token %d at revision %d", k.token, k.rev)
		if k.method == byStream {
			s += fmt.Sprintf(", stream ended: %s %s", k.reason, k.err)
		}
		return s
	case k.known:
		return s + " → not acquired"
	}
	return s + " → no answer: " + k.err
}

// release is one attempt to release a lock or a leadership.
type release struct {
	by, name   string
	member     int
	key        string
	token      int64 // 0 if the request had none
	call, back time.Duration
	known      bool // it was acknowledged
	rev        int64
	err        string
}

func (x *release) String() string {
	s := fmt.Sprintf("%s at %s, %.4fs to %.4fs: release %s with token %d", x.by, memberName(x.member), x.call.Seconds(), x.back.Seconds(), x.key, x.token)
	if x.known {
		return s + fmt.Sprintf(" → done at revision %d", x.rev)
	}
	return s + " → no answer: " + x.err
}

// lockList is an answer of List.
type lockList struct {
	name             string
	member           int
	stale            bool // the request was serializable, so the answer may be stale
	call, back       time.Duration
	rev              int64
	holders, waiters []int64 // fencing tokens
}

func (x *lockList) String() string {
	return fmt.Sprintf("list %s at m%d, %.4fs to %.4fs → revision %d, holders %v, waiters %v", x.name, x.member+1, x.call.Seconds(), x.back.Seconds(), x.rev, x.holders, x.waiters)
}

// lockBook records all requests for locks and elections, and their answers.
type lockBook struct {
	c       *cluster
	settled time.Duration // when all members served after the last fault

	mu            sync.Mutex // guards the fields below, and the claims and leases until the run has ended
	claims        []*claim
	leases        []*lockLease
	releases      []*release
	lists         []*lockList
	proclamations []*proclamation
	queries       []*leaderQuery
	observers     []*observation
	resources     map[string]*resource
	stopped       time.Duration // when the workload ended
}

func newLockBook(c *cluster) *lockBook {
	return &lockBook{c: c, resources: map[string]*resource{}, settled: never}
}

// change calls f with the mutex held.
func (b *lockBook) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// addLease records a lease.
func (b *lockBook) addLease(id int64, ttl, alive time.Duration) *lockLease {
	x := &lockLease{id: id, ttl: ttl, alive: alive, mayEnd: never, ended: never}
	b.change(func() { b.leases = append(b.leases, x) })
	return x
}

// allowEnd records that a lease may end from now on.
func (b *lockBook) allowEnd(x *lockLease) {
	b.change(func() { x.mayEnd = min(x.mayEnd, b.c.now()) })
}

// claim records a claim that begins now.
func (b *lockBook) claim(k *claim) *claim {
	k.call, k.back, k.gaveUp, k.lost, k.streamEnd = b.c.now(), never, never, never, never
	k.acquired = make(chan struct{})
	b.change(func() { b.claims = append(b.claims, k) })
	b.c.count(func(s *Stats) { s.Claims++ })
	return k
}

// release records an attempt to release a claim. token is 0 for a request without a token, as in
// the v3 API.
func (b *lockBook) release(by string, member int, k *claim, token int64) *release {
	x := &release{by: by, member: member, name: k.name, key: k.key, token: token, call: b.c.now(), back: never}
	b.change(func() { b.releases = append(b.releases, x) })
	return x
}

// done records the outcome of a release and reports whether it succeeded.
func (b *lockBook) done(x *release, rev int64, err error) bool {
	b.change(func() {
		x.back, x.known, x.rev = b.c.now(), err == nil, rev
		if err != nil {
			x.err = err.Error()
		}
	})
	return err == nil
}

// lockWorkload consists of all clients of locks and elections in a run.
type lockWorkload struct {
	book       *lockBook
	contenders []*contender
	candidates []*candidate
	observers  []*electionObserver
}

const (
	contenders        = 5
	candidates        = 3
	electionObservers = 2
)

func newLockWorkload(c *cluster) *lockWorkload {
	w := &lockWorkload{book: newLockBook(c)}
	for i := range contenders {
		w.contenders = append(w.contenders, newContender(w.book, fmt.Sprintf("contender %d", i+1), i))
	}
	for i := range candidates {
		w.candidates = append(w.candidates, &candidate{newContender(w.book, fmt.Sprintf("candidate %d", i+1), contenders+i)})
	}
	for i := range electionObservers {
		w.observers = append(w.observers, newElectionObserver(w.book, i))
	}
	return w
}

// start starts all clients. They end with cluster.stop.
func (w *lockWorkload) start(c *cluster) {
	for _, k := range w.contenders {
		c.wg.Go(k.run)
	}
	for _, k := range w.candidates {
		c.wg.Go(k.run)
	}
	for _, o := range w.observers {
		c.wg.Go(o.run)
	}
	c.wg.Go(func() {
		<-c.stop.Done()
		w.book.change(func() { w.book.stopped = c.now() })
	})
}

// lockService is the lock service of a member in one life.
type lockService struct {
	*lock.Service
	stopped  context.Context // ends when the member begins to stop, or has ended
	stopping context.CancelFunc
}

// Stop makes all waiting calls fail and ends the streams.
func (s *lockService) Stop() {
	s.stopping()
	s.Service.Stop()
}

// openLocks starts the lock service of a node that has just started. It ends with the node.
func (m *member) openLocks(n *server.Node) {
	s := &lockService{Service: lock.New(lock.Options{Store: n, Leases: n.Leases(), Hub: n.Hub(), Logger: zap.New(&logCore{m.c.timeline, m.name, m.c.onLogLine, nil})})}
	s.stopped, s.stopping = context.WithCancel(context.Background())
	m.locks = s
	m.c.wg.Go(func() {
		<-n.Done()
		s.stopping()
		s.Close()
	})
}

// lockServer is a running member with its lock service, and a context that ends with its life.
type lockServer struct {
	i     int
	node  *server.Node
	locks *lockService
	life  context.Context
}

// running reports whether the member is neither stopping nor stopped.
func (s lockServer) running() bool {
	select {
	case <-s.node.Ending():
		return false
	default:
		return s.life.Err() == nil && s.locks.stopped.Err() == nil
	}
}

// pickLocks returns a running member drawn by r. ok is false if none is running.
func (c *cluster) pickLocks(r *rand.Rand) (s lockServer, ok bool) {
	all := c.all()
	first := r.IntN(len(all))
	for k := range all {
		m := all[(first+k)%len(all)]
		m.mu.Lock()
		s = lockServer{m.i, m.node, m.locks, m.ctx}
		serves := m.node != nil && m.serves()
		m.mu.Unlock()
		if serves {
			return s, true
		}
	}
	return lockServer{}, false
}

// resource is what an exclusive lock protects. It refuses writes with a smaller fencing token than
// the largest it has seen. The mutex of the lockBook guards it.
type resource struct {
	largest int64
	writes  []guardedWrite
}

// guardedWrite is an attempt to write with a fencing token.
type guardedWrite struct {
	at       time.Duration
	by       *claim
	token    int64
	accepted bool
}

// write writes to the resource that the lock of a claim protects, and reports whether the resource
// accepted the write. Claims with a shared lock or a semaphore must not call it, because several of
// them hold the lock together.
func (b *lockBook) write(k *claim) (accepted bool) {
	b.change(func() {
		r := b.resources[k.name]
		if r == nil {
			r = &resource{}
			b.resources[k.name] = r
		}
		accepted = k.token >= r.largest
		r.largest = max(r.largest, k.token)
		r.writes = append(r.writes, guardedWrite{b.c.now(), k, k.token, accepted})
	})
	return accepted
}

// check compares the records with the ledger after the run has ended.
func (w *lockWorkload) check(r *replay, compacted func(rev int64, by time.Duration) bool) {
	b := w.book
	slices.SortStableFunc(b.claims, func(x, y *claim) int { return int(x.call - y.call) })
	newLockChecker(b, r, compacted).check()
	b.c.count(func(s *Stats) {
		for _, k := range b.claims {
			if k.known && k.held {
				s.Holds++
			}
		}
		for _, res := range b.resources {
			for _, x := range res.writes {
				if !x.accepted {
					s.Refused++
				}
			}
		}
		for _, o := range b.observers {
			s.News += len(o.messages)
		}
	})
}
