package hosts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/tests/history"
)

const (
	lockPrefix = "lock/"
	// confirmEvery is the interval at which a holder confirms that it may still rely on its lock.
	confirmEvery = 200 * time.Millisecond
)

// contender takes locks in one way, on one route.
type contender struct {
	way   way
	route *Route
}

func (c contender) String() string { return fmt.Sprintf("%s (%s)", c.way.name, c.route.Name) }

// duels has the contenders of a load, and the record of their locks.
type duels struct {
	d          *Deployment
	contenders []contender
	locks      atomic.Int64 // the number of names so far

	mu      sync.Mutex                  // guards tenures
	tenures map[string][]history.Tenure // by lock
}

func newDuels(d *Deployment) *duels {
	s := &duels{d: d, tenures: map[string][]history.Tenure{}}
	for _, r := range d.Routes {
		for _, w := range ways {
			s.contenders = append(s.contenders, contender{w, r})
		}
	}
	return s
}

// newLock returns a new name, so that a key which a fault has left behind blocks nobody.
func (s *duels) newLock() string { return fmt.Sprint(lockPrefix, s.locks.Add(1)) }

// run lets a contender fight duels until ctx ends. Most of them outlast a lease that is not renewed.
func (s *duels) run(ctx context.Context, holder contender, rng *rand.Rand) {
	for sleep(ctx, between(rng, 0, time.Second)) {
		s.duel(ctx, holder, pick(rng, s.contenders), between(rng, leaseTTL/2, 3*leaseTTL))
		sleep(ctx, s.d.Rest)
	}
}

// duel lets holder keep a new lock for a time, while rival waits for it. Faults may keep the lock from both.
func (s *duels) duel(ctx context.Context, holder, rival contender, length time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lock := s.newLock()
	var waiting sync.WaitGroup
	giveUp := time.AfterFunc(attemptLimit, cancel)
	defer giveUp.Stop()
	_ = holder.way.withLock(ctx, holder.route, lock, func(h held) {
		giveUp.Stop()
		waiting.Go(func() {
			for s.takeBriefly(ctx, rival, lock) != nil && sleep(ctx, time.Second) {
			}
		})
		s.keep(ctx, holder, lock, h, length)
		giveUp.Reset(callLimit)
	})
	waiting.Wait()
}

// takeBriefly waits for a lock, and releases it at once.
func (s *duels) takeBriefly(ctx context.Context, c contender, lock string) error {
	return c.way.withLock(ctx, c.route, lock, func(h held) { s.keep(ctx, c, lock, h, 0) })
}

// keep relies on a lock for a time, or for as long as its way permits, and records the tenure.
func (s *duels) keep(ctx context.Context, c contender, lock string, h held, length time.Duration) {
	clock := s.d.Site.Now
	tenure := history.Tenure{Grant: history.Grant{Holder: c.String(), Key: h.key, Token: h.token}, From: clock()}
	for now := clock(); h.valid() && ctx.Err() == nil; now = clock() {
		tenure.Until = now - h.notice
		if now >= tenure.From+length {
			break
		}
		sleep(ctx, confirmEvery)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tenures[lock] = append(s.tenures[lock], tenure)
}
