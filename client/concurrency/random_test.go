package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Sessions lock, campaign and proclaim through connections that lose replies and deliver requests
// late. Locks exclude each other, the last value that was proclaimed stays, and all that a session
// gives up is free although the session lives.
func TestLateRequests(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	for i := range uint64(10) {
		synctest.Test(t, func(t *testing.T) { testLateRequests(t, seed+i) })
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed+i)
		}
	}
}

func testLateRequests(t *testing.T, seed uint64) {
	n := testnode.Start(t)
	ctx := context.Background()
	var parties []*party
	var writers, readers, users atomic.Int32
	var wg sync.WaitGroup
	for i := range uint64(3) {
		conn := testconn.New(t, n.Conn(), seed*10+i, testconn.Faults{Lost: 0.15, Late: 0.15, Down: 0.02, Delay: 12 * time.Second, Broken: 0.05})
		c := fresh(t, conn)
		start := func() (*concurrency.Session, error) {
			return concurrency.NewSession(ctx, c, concurrency.WithTTL(5*time.Minute))
		}
		s, err := start()
		for err != nil {
			s, err = start()
		}
		t.Cleanup(s.Orphan)
		p := &party{T: t, s: s, conn: conn, node: n.Client(), random: rand.New(rand.NewPCG(seed, i))}
		parties = append(parties, p)
		wg.Go(func() {
			rw := concurrency.NewRWMutex(s, "lock")
			for range 12 {
				switch p.random.IntN(5) {
				case 0:
					p.hold(rw.Writer(), func() bool { return writers.Add(1) == 1 && readers.Load() == 0 }, func() { writers.Add(-1) })
				case 1:
					p.hold(rw.Reader(), func() bool { readers.Add(1); return writers.Load() == 0 }, func() { readers.Add(-1) })
				case 2:
					p.lead(concurrency.NewElection(s, "election"))
				case 3: // the same lock through the Lock service
					p.hold(concurrency.NewSemaphore(s, "lock", 1), func() bool { return writers.Add(1) == 1 && readers.Load() == 0 }, func() { writers.Add(-1) })
				case 4:
					p.hold(concurrency.NewSemaphore(s, "semaphore", 2, concurrency.WithLockDelay(time.Second)), func() bool { return users.Add(1) <= 2 }, func() { users.Add(-1) })
				}
			}
		})
	}
	wg.Wait()
	for _, p := range parties {
		p.conn.Calm()
	}
	last := session(t, n.Client())
	for _, name := range []string{"lock", "election", "semaphore"} {
		soon, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if err := concurrency.NewMutex(last, name).Lock(soon); err != nil {
			r, _ := n.Client().Get(ctx, name+"/", client.WithPrefix())
			t.Errorf("nobody holds %q, and it is not free: %v: %v", name, err, r.GetKvs())
		}
	}
	for _, p := range parties {
		must.OK(t, p.s.Err()) // if a session had ended, the test would show nothing
	}
}

// mutex is a Mutex or a Semaphore.
type mutex interface {
	Lock(context.Context) error
	TryLock(context.Context) error
	Unlock(context.Context) error
}

// party is a session that works through a connection with faults.
type party struct {
	*testing.T
	s      *concurrency.Session
	conn   *testconn.Conn
	node   *client.Client // without faults
	random *rand.Rand
}

// upTo returns a random time.
func (p *party) upTo(d time.Duration) time.Duration { return time.Duration(p.random.Int64N(int64(d))) }

// hold tries to acquire a lock for a while. It holds the lock between calls of enter and leave.
// enter reports whether the lock excludes the other holders.
func (p *party) hold(m mutex, enter func() bool, leave func()) {
	ctx, cancel := context.WithTimeout(context.Background(), p.upTo(4*time.Second))
	defer cancel()
	lock := m.Lock
	if p.random.IntN(3) == 0 {
		lock = m.TryLock
	}
	if lock(ctx) != nil {
		return
	}
	if !enter() {
		p.Error("two sessions hold the lock")
	}
	time.Sleep(p.upTo(time.Second))
	leave()
	p.end(m.Unlock)
}

// lead campaigns for a while, and proclaims values if it wins.
func (p *party) lead(e *concurrency.Election) {
	ctx, cancel := context.WithTimeout(context.Background(), p.upTo(6*time.Second))
	defer cancel()
	if e.Campaign(ctx, "new") != nil {
		return
	}
	for i := range 4 {
		short, cancel := context.WithTimeout(context.Background(), p.upTo(20*time.Millisecond))
		value := fmt.Sprintf("%x-%d", int64(p.s.Lease()), i)
		err := e.Proclaim(short, value)
		cancel()
		if err != nil {
			continue // the next value overwrites this one in any case
		}
		time.Sleep(p.upTo(2 * time.Second))
		if l, err := concurrency.NewElection(p.s, "election").Leader(context.Background()); err != nil || l.Value != value {
			p.Errorf("the leader is %+v %v after %q was proclaimed", l, err, value)
		}
	}
	p.end(e.Resign)
}

// end calls a function that releases something until it succeeds.
func (p *party) end(release func(context.Context) error) {
	for {
		err := release(context.Background())
		if err == nil {
			return
		}
		if !errors.Is(err, client.ErrUnknownOutcome) {
			p.Errorf("release: %v", err)
			return
		}
	}
}
