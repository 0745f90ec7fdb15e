package programs

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/pkg/clock"
)

// kind is a way to hold a claim.
type kind struct {
	name  string // also the name of the claim
	limit int    // number of holders
	// run is the code of a program. It returns nil when the program no longer asks, or the error at which it has given up.
	run func(ctx context.Context, p *program) error
}

// The names of the claims that other code needs.
const (
	etcdMutexName    = "etcd-mutex"
	etcdElectionName = "etcd-election"
	jobQueueName     = "job-queue"
)

const semaphoreLimit = 2

var kinds = []*kind{
	{etcdMutexName, 1, inEtcdSessions(lockEtcdMutex)},
	{etcdElectionName, 1, inEtcdSessions(winEtcdElection)},
	{"mutex", 1, inSessions(func(s *concurrency.Session, name string) locker { return concurrency.NewMutex(s, name) })},
	{"semaphore", semaphoreLimit, inSessions(func(s *concurrency.Session, name string) locker {
		return concurrency.NewSemaphore(s, name, semaphoreLimit)
	})},
	{"with-lock", 1, repeated(withLock)},
	{"lead", 1, repeated(lead)},
	{"every", 1, repeated(every)},
	{jobQueueName, 1, repeated(workOnJob)},
	{"command-lock", 1, repeated(lockCommand.run)},
	{"command-elect", 1, repeated(electCommand.run)},
}

// locker is a Mutex or a Semaphore.
type locker interface {
	Lock(context.Context) error
	Unlock(context.Context) error
	WhileHeld(context.Context) (context.Context, context.CancelFunc)
	IsOwner() client.Cmp
	FencingToken() int64
}

// inSessions returns a program that keeps its session between locks, and opens a new one after an error.
func inSessions(newLocker func(*concurrency.Session, string) locker) func(context.Context, *program) error {
	return func(ctx context.Context, p *program) error {
		for p.asks(ctx) {
			s, err := concurrency.NewSession(ctx, p.s.native, p.s.withTTL())
			if err == nil {
				for l := newLocker(s, p.kind.name); err == nil && p.asks(ctx); {
					err = holdOnce(ctx, p, l)
				}
				_ = s.Close() // otherwise the lease expires
			}
			_ = clock.Sleep(ctx, pace) // the loop checks ctx
		}
		return nil
	}
}

func holdOnce(ctx context.Context, p *program, l locker) error {
	if err := l.Lock(ctx); err != nil {
		return err
	}
	held, done := l.WhileHeld(ctx)
	defer done()
	if err := p.work(held, nativeFence(p.s.native, l.FencingToken(), l.IsOwner())); err != nil {
		return err
	}
	retry(held, func() error { return l.Unlock(ctx) })
	return nil
}

// repeated returns a program that makes one call each time that it asks. The call itself must survive a lost session.
func repeated(call func(context.Context, *program) error) func(context.Context, *program) error {
	return func(ctx context.Context, p *program) error {
		for p.asks(ctx) {
			if err := call(ctx, p); err != nil && !errors.Is(err, errReleased) {
				return err
			}
		}
		return nil
	}
}

// errReleased ends a call that would otherwise keep the claim, or ask for it again.
var errReleased = errors.New("the program has released its claim")

// contextFence returns the fence of a context that package concurrency has passed to a function.
func (s *Scenario) contextFence(held context.Context) fence {
	return nativeFence(s.native, concurrency.Token(held), concurrency.Holds(held))
}

// withLock asks again after it has lost the lock, because its work may be repeated.
func withLock(ctx context.Context, p *program) error {
	for {
		err := concurrency.WithLock(ctx, p.s.native, p.kind.name, func(held context.Context) error {
			return p.work(held, p.s.contextFence(held))
		}, p.s.withTTL())
		if !errors.Is(err, concurrency.ErrLost) {
			return err
		}
	}
}

func lead(ctx context.Context, p *program) error {
	return concurrency.Lead(ctx, p.s.native, p.kind.name, p.name, func(held context.Context) error {
		return p.work(held, p.s.contextFence(held))
	}, p.s.withTTL())
}

// every runs a periodic job. The restored state has a run that never ended, so the job pauses for a second TTL.
func every(ctx context.Context, p *program) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	return concurrency.Every(ctx, p.s.native, p.kind.name, time.Second, func(held context.Context) error {
		err := p.work(held, p.s.contextFence(held))
		if err == nil {
			stop(errReleased)
		}
		return err
	}, p.s.withTTL())
}

// workOnJob works on the only job of a queue, and leaves it unfinished for the next worker.
func workOnJob(ctx context.Context, p *program) error {
	return recipe.NewJobQueue(p.s.native, p.kind.name).Work(ctx, func(held context.Context, job *recipe.Job) error {
		if err := p.work(held, nativeFence(p.s.native, job.FencingToken(), job.IsOwner())); err != nil {
			return err
		}
		return errReleased
	}, p.s.withTTL())
}
