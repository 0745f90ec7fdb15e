package sim

// This file has programs that hold locks and fence their writes. They never give up a session or a lock by themselves
// because the cluster is down, like programs whose TTL is longer than the outage.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server/lock"
)

const (
	sessionTTL = 30 * time.Second
	lockDelay  = 10 * time.Second
	// programPause is the time between two steps of a program.
	programPause = 500 * time.Millisecond
)

// recipe is a way to take a lock.
type recipe struct {
	lock string
	// acquire returns the fence of a holder. It may fail at any time, and is then called again.
	acquire func(context.Context, *program, lockServer) (fence, error)
}

var recipes = []recipe{
	{"app/mutex", acquireByTxn},
	{"app/lock", acquireByService(0)},
	{"app/delayed", acquireByService(lockDelay)},
	{"app/job", acquireClaim},
}

// fence is the condition under which a holder writes: its key has the token as its create revision.
type fence struct {
	key   string
	token int64
}

// fencedWrite is an acknowledged write under a fence.
type fencedWrite struct {
	fence
	by  *program
	rev int64
}

// programs has two programs for each recipe, and records what they have been told.
type programs struct {
	d   *drill
	all []*program

	mu        sync.Mutex // guards the fields below
	connected bool
	revision  int64 // the highest one that a program has seen
	floor     int64 // the highest revision of the clusters that were lost
	leases    map[int64]bool
	fences    map[fence]bool // the value is true once the holder has begun to release the lock
	writes    []fencedWrite
}

// program takes one lock again and again. It keeps one session for that, until a renewal reports that it has ended.
type program struct {
	*programs
	recipe
	name string
	rng  *rand.Rand
	// ownID is the id that the program chooses for each of its leases, or 0.
	ownID int64
	lease int64
}

func startPrograms(d *drill) *programs {
	ps := &programs{d: d, connected: true, leases: map[int64]bool{}, fences: map[fence]bool{}}
	for i := range 2 * len(recipes) {
		p := &program{
			programs: ps,
			recipe:   recipes[i/2],
			name:     fmt.Sprint("program", i+1),
			rng:      rand.New(rand.NewPCG(d.seed, uint64(38000+i))),
		}
		if p.rng.IntN(3) == 0 {
			p.ownID = int64(0x100 + i)
		}
		ps.all = append(ps.all, p)
		d.wg.Go(p.run)
	}
	return ps
}

func (ps *programs) set(f func()) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	f()
}

// disconnect keeps the programs from beginning further calls.
func (ps *programs) disconnect() { ps.set(func() { ps.connected = false }) }

// reconnect lets the programs reach a cluster that has replaced the one before.
func (ps *programs) reconnect() {
	floor := ps.highest()
	ps.set(func() {
		ps.floor = floor
		ps.connected = true
	})
}

// highest returns the highest revision that any client has seen.
func (ps *programs) highest() (rev int64) {
	ps.set(func() { rev = ps.revision })
	for _, w := range ps.d.writes() {
		rev = max(rev, w.rev)
	}
	return rev
}

// call calls f with a member that admits clients. The context of f ends after a time, and with the member or ctx.
func (ps *programs) call(ctx context.Context, rng *rand.Rand, limit time.Duration, f func(context.Context, lockServer) error) error {
	var connected bool
	ps.set(func() { connected = ps.connected })
	s, ok := ps.d.pickLocks(rng)
	if !connected || !ok || !isReady(s.node) {
		return errLost
	}
	ctx, cancel := within(ctx, s.life, limit)
	defer cancel()
	err := f(ctx, s)
	return cmp.Or(s.life.Err(), err)
}

func (p *program) run() {
	for ; p.d.stop.Err() == nil; pause(p.d.stop, programPause) {
		if p.call(p.d.stop, p.rng, time.Second, p.openSession) != nil {
			continue
		}
		session, end := context.WithCancel(p.d.stop)
		id, rng := p.lease, rand.New(rand.NewPCG(p.rng.Uint64(), 39))
		p.d.wg.Go(func() {
			defer end()
			p.keepAlive(rng, id)
		})
		for ; session.Err() == nil; pause(session, programPause) {
			p.takeTurn(session)
		}
	}
}

// openSession grants a lease, and registers the program with it.
func (p *program) openSession(ctx context.Context, s lockServer) error {
	r, err := s.node.Leases().LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{ID: p.ownID, TTL: int64(sessionTTL.Seconds()), Name: p.name})
	// A lease with the program's own id is from a call whose response was lost.
	if err != nil && !errors.Is(err, errs.ErrLeaseExist) {
		return err
	}
	p.lease = cmp.Or(p.ownID, r.GetID())
	p.set(func() { p.leases[p.lease] = true })
	_, err = s.node.Put(ctx, &rpcpb.PutRequest{Key: []byte("app/services/" + p.name), Value: []byte(p.name), Lease: p.lease})
	return err
}

// keepAlive renews a lease until the cluster reports that it has ended.
func (p *program) keepAlive(rng *rand.Rand, id int64) {
	renew := func(ctx context.Context, s lockServer) error {
		_, err := s.node.Leases().LeaseRenew(ctx, id)
		return err
	}
	for p.d.stop.Err() == nil && !errors.Is(p.call(p.d.stop, rng, time.Second, renew), errs.ErrLeaseNotFound) {
		pause(p.d.stop, 2*time.Second)
	}
}

// takeTurn acquires the lock, writes a few times, and releases the lock.
func (p *program) takeTurn(session context.Context) {
	var f fence
	var floor int64
	err := p.call(session, p.rng, time.Hour, func(ctx context.Context, s lockServer) (err error) {
		p.set(func() { floor = p.floor })
		f, err = p.acquire(ctx, p, s)
		return err
	})
	if err != nil {
		return
	}
	if f.token <= floor {
		p.d.violate("%s has got %s with the token %d, but the lost cluster has used the revisions up to %d", p.name, p.lock, f.token, floor)
	}
	p.set(func() {
		p.fences[f] = false
		p.revision = max(p.revision, f.token)
	})
	for range 1 + p.rng.IntN(3) {
		p.persist(f, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{
			RequestPut: &rpcpb.PutRequest{Key: []byte(p.lock + ".result"), Value: []byte(p.name)},
		}})
		pause(p.d.stop, programPause)
	}
	p.set(func() { p.fences[f] = true })
	p.release(f)
	// A claim has no queue, so the other program needs a chance.
	pause(session, programPause)
}

// persist repeats a write under a fence until it gets a response, and records the write if the fence has passed.
func (p *program) persist(f fence, op *rpcpb.RequestOp) {
	for ; p.d.stop.Err() == nil; pause(p.d.stop, programPause) {
		var r *rpcpb.TxnResponse
		err := p.call(p.d.stop, p.rng, time.Second, func(ctx context.Context, s lockServer) (err error) {
			r, err = s.node.Txn(ctx, f.guard(op))
			return err
		})
		if err != nil {
			continue
		}
		p.set(func() {
			if p.revision = max(p.revision, r.Header.Revision); r.Succeeded {
				p.writes = append(p.writes, fencedWrite{f, p, r.Header.Revision})
			}
		})
		return
	}
}

// release deletes the key of a holder. Only Unlock also ends the lock delay.
func (p *program) release(f fence) {
	unlock := func(ctx context.Context, s lockServer) error {
		_, err := s.locks.Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(f.key), FencingToken: f.token})
		return err
	}
	if f.key == p.lock {
		p.persist(f, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: []byte(f.key)},
		}})
		return
	}
	for p.d.stop.Err() == nil && p.call(p.d.stop, p.rng, time.Second, unlock) != nil {
		pause(p.d.stop, programPause)
	}
}

// guard returns a transaction that runs the operations if the fence passes.
func (f fence) guard(ops ...*rpcpb.RequestOp) *rpcpb.TxnRequest {
	return &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{
			Key:         []byte(f.key),
			Target:      rpcpb.Compare_CREATE,
			TargetUnion: &rpcpb.Compare_CreateRevision{CreateRevision: f.token},
		}},
		Success: ops,
	}
}

// create creates a key with the program's lease, unless the key exists. It fails if the key has another lease.
func (p *program) create(ctx context.Context, s lockServer, key string) (fence, error) {
	txn := fence{key: key}.guard(&rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{
		RequestPut: &rpcpb.PutRequest{Key: []byte(key), Lease: p.lease},
	}})
	txn.Failure = []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Key: []byte(key)}}}}
	r, err := s.node.Txn(ctx, txn)
	if err != nil || r.Succeeded {
		return fence{key, r.GetHeader().GetRevision()}, err
	}
	kv := r.Responses[0].GetResponseRange().Kvs[0]
	if kv.Lease != p.lease {
		return fence{}, errors.New("another program has the key")
	}
	return fence{key, kv.CreateRevision}, nil
}

// acquireClaim takes a key with a fixed name, like a job or a shard.
func acquireClaim(ctx context.Context, p *program, s lockServer) (fence, error) {
	return p.create(ctx, s, p.lock)
}

// acquireByTxn takes a lock like the mutex and the election of etcd's client.
func acquireByTxn(ctx context.Context, p *program, s lockServer) (fence, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	f, err := p.create(ctx, s, fmt.Sprintf("%s/%x", p.lock, p.lease))
	if err != nil {
		return f, err
	}
	txn := f.guard(&rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{
		Key:               []byte(p.lock + "/"),
		RangeEnd:          []byte(p.lock + "0"),
		MaxCreateRevision: f.token - 1,
	}}})
	r, err := s.node.Txn(ctx, txn)
	if err == nil && (!r.Succeeded || len(r.Responses[0].GetResponseRange().Kvs) > 0) {
		err = errors.New("the key is not the first of its queue")
	}
	return f, err
}

// acquireByService returns a function that waits for a lock at the lock service.
func acquireByService(delay time.Duration) func(context.Context, *program, lockServer) (fence, error) {
	return func(ctx context.Context, p *program, s lockServer) (fence, error) {
		r, err := s.locks.Lock(ctx, lock.Connection{}, &lockpb.LockRequest{Name: []byte(p.lock), Lease: p.lease, LockDelayMs: delay.Milliseconds()})
		return fence{string(r.GetKey()), r.GetFencingToken()}, err
	}
}

// awaitWork waits until each program has written under a lock that it has taken in the present cluster. It then checks
// that no two holders have overlapped: in the order of the revisions, the tokens of a lock never fall.
func (ps *programs) awaitWork() bool {
	var writes []fencedWrite
	var idle []*program
	worked := func() bool {
		var floor int64
		ps.set(func() {
			writes = slices.Clone(ps.writes)
			floor = ps.floor
		})
		idle = slices.DeleteFunc(slices.Clone(ps.all), func(p *program) bool {
			return slices.ContainsFunc(writes, func(w fencedWrite) bool { return w.by == p && w.token > floor })
		})
		return len(idle) == 0
	}
	if !ps.d.await(ps.d.shape.longest(sessionTTL)+recovery, worked) && !ps.d.failed() {
		ps.d.violate("%s does not get %s", idle[0].name, idle[0].lock)
	}
	slices.SortFunc(writes, func(a, b fencedWrite) int { return cmp.Compare(a.rev, b.rev) })
	last := map[string]fencedWrite{}
	for _, w := range writes {
		if before := last[w.by.lock]; w.token < before.token || w.token == before.token && w.by != before.by {
			ps.d.violate("%s has two holders: %s has written with the token %d, after %s with %d",
				w.by.lock, w.by.name, w.token, before.by.name, before.token)
			break
		}
		last[w.by.lock] = w
	}
	return !ps.d.failed()
}
