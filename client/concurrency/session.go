package concurrency

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// DefaultTTL is the default time to live of a session's lease. If a holder is killed, another
// session gets its lock or leadership 7 to 11 s later.
const DefaultTTL = 10 * time.Second

// A session ends 1/marginDivisor of its time to live before its lease could end on the server. The
// margin covers clocks that run at different rates, and gives holders time to stop.
const marginDivisor = 8

// minCleanup is the least time for a revoke or unlock at the end of a session. The lease may live
// longer than expected, for example after a change of leader.
const minCleanup = time.Second

// SessionOption configures a session.
type SessionOption func(*sessionConfig)

type sessionConfig struct {
	ttl   time.Duration
	lease client.LeaseID
	name  string
	life  context.Context

	report     reporter
	jobTimeout time.Duration
}

func newSessionConfig(c *client.Client, opts []SessionOption) sessionConfig {
	cfg := sessionConfig{ttl: DefaultTTL, name: processName(), life: context.Background()}
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.report == nil {
		cfg.report = logReporter(c.Logger())
	}
	return cfg
}

// WithTTL sets the time to live of the session's lease, rounded up to seconds. The default is
// DefaultTTL. The session renews the lease after each third of this time. So if the holder of a
// lock dies, others get the lock after two thirds of this time at the earliest, and a second after
// all of it at the latest. If the cluster elects a new leader in the meantime, the time can begin
// anew. With a short time, a holder that is paused for a moment loses its locks.
//
// WithTTL(60) means 60 seconds, as in etcd's package: a value from 1 to 86400 counts as seconds,
// since no lease lasts that few nanoseconds.
func WithTTL(d time.Duration) SessionOption {
	if d > 0 && d <= maxPlainSeconds {
		d *= time.Second
	}
	return func(c *sessionConfig) { c.ttl = d }
}

// maxPlainSeconds is the largest argument of WithTTL that counts as seconds. It is a day.
const maxPlainSeconds = 86400

// WithLease makes the session use an existing lease, for example that of the same program before a
// restart. The locks of a lease belong to every session that uses it, so two sessions with one
// lease do not exclude each other. Close revokes the lease.
func WithLease(id client.LeaseID) SessionOption { return func(c *sessionConfig) { c.lease = id } }

// WithName sets the name under which people see the session in lists of locks. It has at most 256
// bytes. The default is the host, the program and the id of the process, as in "web-1 billing[4711]".
// A session with [WithLease] has the name of that lease.
func WithName(name string) SessionOption { return func(c *sessionConfig) { c.name = name } }

// processName returns the default name of a session.
var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // the rest is still of use
	program := "?"
	if len(os.Args) > 0 {
		program = filepath.Base(os.Args[0])
	}
	short := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), 100)], "") }
	return strings.TrimSpace(fmt.Sprintf("%s %s[%d]", short(host), short(program), os.Getpid()))
})

// WithContext ends the session when ctx ends, as Orphan does, so its locks are free after the time
// to live. Use it so that a session that is never closed does not live for ever.
func WithContext(ctx context.Context) SessionOption { return func(c *sessionConfig) { c.life = ctx } }

// Session is a lease that is kept alive. Locks and leaderships belong to a session and are lost
// when it ends. Any number of goroutines may use it. A session lives until Close, Orphan, the end
// of the context of [WithContext], or the end of the client.
//
// # Lost replies
//
// When the reply to a write is lost, the write is repeated. The first request can still arrive at
// any later time, so each request has a condition that makes a late arrival harmless. An owner key
// is only deleted if it has the expected create revision, and only changed if it has the expected
// mod revision.
//
// An owner key is only created if no newer attempt has begun. After a lost reply, the session
// writes the attempt key n.attempts/ + lease id, which ends all earlier attempts. Without
// permission for that key, it uses n/attempts/ + lease id, for which etcd's clients wait. Attempt
// keys exist until the lease ends.
//
// The requests of a Semaphore to the Lock service have the same condition.
//
// When Lock or Campaign fails, the session deletes its owner key. If no server can be reached, it
// tries until it succeeds or the session ends. The next call for the same name waits for that.
//
// # Goroutines and locks
//
// Each session has one goroutine, and another one for each owner key that could not be deleted after
// an error. They end with the session. A waiter of a Mutex or an Election
// has one goroutine, and so does each context of WhileHeld and WhileLeader. A long wait has another one if
// problems are reported. No mutex of this package is held during a call to a server, and no two are held together.
type Session struct {
	c       *client.Client
	id      client.LeaseID
	ttl     time.Duration
	margin  time.Duration // by which the session ends before its lease
	name    string
	adopted bool // the lease existed before the session
	keeper  *client.Keeper
	ctx     context.Context // ends with the session; its cause is the result of Err
	end     context.CancelCauseFunc
	ended   chan struct{} // closed when follow has returned

	// singleUse means that the lease is revoked after the first failed call, which deletes its keys.
	singleUse bool
	slots     slots

	report     reporter
	obstacles  obstacles
	jobTimeout time.Duration // 0 for none
}

// NewSession starts a session. The context only bounds the call. NewSession returns the errors of
// [client.Client.Grant], or errs.ErrLeaseNotFound if the lease of [WithLease] does not exist.
//
// # Migrating from etcd's package
//
// Locks and elections have the same keys, so programs can change one by one. These names differ:
//
//	etcd                                  here
//	NewSession(c, WithTTL(10))            NewSession(ctx, c, WithTTL(10*time.Second))
//	Lock again with one session: nil      ErrInUse
//	ErrLockReleased                       ErrNotHeld
//	ErrElectionNotLeader                  ErrNotLeader
//	ErrElectionNoLeader                   ErrNoLeader
//	Election.Rev                          Election.FencingToken
//	Election.Leader: *GetResponse         Leader
//	Election.Observe: a channel           an Observer, which also reports vacancies
//	ResumeElection(s, name, key, rev)     ResumeElection(ctx, s, name, rev)
//	NewSTM(c, f, WithAbortContext(ctx))   Transact(ctx, c, f)
//	recipe.Barrier: Hold, Release         Close, Open
//
// The RWMutex of etcd's recipes has other keys and does not exclude the one here. Change all its
// users at the same time.
func NewSession(ctx context.Context, c *client.Client, opts ...SessionOption) (*Session, error) {
	cfg := newSessionConfig(c, opts)
	s := &Session{
		c:          c,
		id:         cfg.lease,
		name:       cfg.name,
		adopted:    cfg.lease != 0,
		ended:      make(chan struct{}),
		slots:      slots{byKey: map[string]*slot{}},
		report:     cfg.report,
		jobTimeout: cfg.jobTimeout,
	}
	start := time.Now() // before the grant, so that the lease does not end earlier than the session expects
	remaining, err := s.openLease(ctx, cfg.ttl, cfg.name)
	if err != nil {
		return nil, err
	}
	s.ctx, s.end = context.WithCancelCause(context.Background())
	s.keeper = c.KeepAlive(cfg.life, s.id, client.EndWhenUnconfirmed(max(remaining-time.Since(start), time.Nanosecond)))
	s.margin = min(remaining, s.ttl) / marginDivisor
	go s.follow()
	return s, nil
}

// openLease grants the lease or looks up the existing one. It sets id and ttl, and returns the
// remaining time to live.
func (s *Session) openLease(ctx context.Context, ttl time.Duration, name string) (time.Duration, error) {
	if !s.adopted {
		r, err := s.c.Grant(ctx, int64((max(ttl, 1)+time.Second-1)/time.Second), client.WithLeaseName(name))
		if err != nil {
			return 0, err
		}
		s.id = client.LeaseID(r.ID)
		s.ttl = time.Duration(r.TTL) * time.Second
		return s.ttl, nil
	}
	r, err := s.c.TimeToLive(ctx, s.id)
	if err != nil {
		return 0, err
	}
	if r.TTL < 0 {
		return 0, fmt.Errorf("concurrency: lease %x: %w", int64(s.id), errs.ErrLeaseNotFound)
	}
	s.ttl = time.Duration(r.GrantedTTL) * time.Second
	return max(time.Duration(r.TTL), 1) * time.Second, nil
}

// follow ends the session when the lease is no longer kept alive, or at the time of ValidUntil.
func (s *Session) follow() {
	defer close(s.ended)
	t := time.NewTimer(time.Until(s.ValidUntil()))
	defer t.Stop()
	for {
		select {
		case <-s.keeper.Done():
			s.end(s.endError(s.keeper.Err()))
			return
		case <-t.C:
			remaining := time.Until(s.ValidUntil())
			if remaining <= 0 {
				s.end(s.endError(client.ErrLeaseUnconfirmed))
				s.keeper.Close()
				return
			}
			t.Reset(remaining)
		}
	}
}

// endError returns the error of a session whose keeper has ended with err.
func (s *Session) endError(err error) error {
	if errors.Is(err, errs.ErrLeaseNotFound) || errors.Is(err, client.ErrLeaseUnconfirmed) {
		return fmt.Errorf("%w: lease %x: %w", ErrSessionExpired, int64(s.id), err)
	}
	return fmt.Errorf("%w: %w", ErrSessionClosed, err)
}

// closedOr returns the error of a closed session in place of an error that says that its lease or
// key is gone, and err otherwise. The contexts of Bind end a moment after the session, so a call can
// notice the revoke of Close first.
func (s *Session) closedOr(err error) error {
	if end := s.Err(); errors.Is(err, ErrSessionExpired) && errors.Is(end, ErrSessionClosed) {
		return end
	}
	return err
}

// Client returns the client of the session.
func (s *Session) Client() *client.Client { return s.c }

// Lease returns the lease of the session.
func (s *Session) Lease() client.LeaseID { return s.id }

// TTL returns the time to live with which the lease was granted.
func (s *Session) TTL() time.Duration { return s.ttl }

// ValidUntil returns the time at which the session ends unless its lease is renewed before. A holder can pass it to a
// watchdog in another process, which stops the work even if the holder is suspended. The session can end earlier, for
// example if its lease is revoked.
func (s *Session) ValidUntil() time.Time { return s.keeper.Expires().Add(-s.margin) }

// Done returns a channel that is closed when the session ends. Without an answer from a server, the
// session ends an eighth of its time to live before the lease could end. A holder must stop its
// work then.
func (s *Session) Done() <-chan struct{} { return s.ctx.Done() }

// Err returns the reason why the session has ended, which is ErrSessionExpired or ErrSessionClosed.
// It returns nil before that.
func (s *Session) Err() error { return context.Cause(s.ctx) }

// Context returns a context that ends with the session. Its cause is the result of Err.
func (s *Session) Context() context.Context { return s.ctx }

// Orphan ends the session without revoking its lease. Locks and leaderships are free when the lease
// expires.
func (s *Session) Orphan() {
	s.end(ErrSessionClosed)
	s.keeper.Close()
	<-s.ended
	s.slots.wait()
}

// Close ends the session and revokes its lease, so that its locks and leaderships are free at once.
// If no server answers, Close returns an error after the lease must have expired, or after a second
// if that is later. It returns nil if the lease had ended before. Close may be called more than
// once.
func (s *Session) Close() error { return s.Shutdown(context.Background()) }

// Shutdown is like Close, but also returns when ctx ends. If no server has revoked the lease until
// then, locks and leaderships are free when the lease expires.
func (s *Session) Shutdown(ctx context.Context) error {
	s.Orphan()
	ctx, cancel := s.remainder(ctx)
	defer cancel()
	if _, err := s.c.Revoke(ctx, s.id); err != nil && !errors.Is(err, errs.ErrLeaseNotFound) {
		return err
	}
	return nil
}

// remainder returns a context that ends with ctx, or when the lease could expire, but not before
// minCleanup has passed.
func (s *Session) remainder(ctx context.Context) (context.Context, context.CancelFunc) {
	end := time.Now().Add(minCleanup)
	if expires := s.keeper.Expires(); expires.After(end) {
		end = expires
	}
	return context.WithDeadline(ctx, end)
}

// Bind returns a context that ends with ctx or with the session. Its cause is that of the one that
// ended first.
func (s *Session) Bind(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	bound, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.ctx, func() { cancel(s.Err()) })
	return bound, func(cause error) {
		stop()
		cancel(cause)
	}
}
