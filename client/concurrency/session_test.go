package concurrency_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestSession(t *testing.T) { synctest.Test(t, testSession) }

func testSession(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	begin := time.Now()
	s := session(t, c, concurrency.WithTTL(1500*time.Millisecond))
	if s.TTL() != 2*time.Second || s.Err() != nil || s.Client() != c {
		t.Errorf("session %v %v", s.TTL(), s.Err())
	}
	if r, err := c.TimeToLive(ctx, s.Lease()); err != nil || r.GrantedTTL != 2 {
		t.Errorf("lease %v %v", r, err)
	}
	if until := s.ValidUntil(); until.Sub(begin) < time.Second || time.Until(until) > 1750*time.Millisecond {
		t.Errorf("valid for %v, want seven eighths of the TTL", until.Sub(begin))
	}
	must.OK(t, s.Close())
	<-s.Done()
	<-s.Context().Done()
	wantIs(t, "session", s.Err(), concurrency.ErrSessionClosed)
	if r, err := c.TimeToLive(ctx, s.Lease()); err != nil || r.TTL != -1 {
		t.Errorf("after Close the lease is %v %v", r, err)
	}
	must.OK(t, s.Close())
}

func TestSessionOrphan(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	s := session(t, c)
	must.OK(t, concurrency.NewMutex(s, "m").Lock(ctx))
	s.Orphan()
	<-s.Done()
	wantIs(t, "try of another", concurrency.NewMutex(session(t, c), "m").TryLock(ctx), concurrency.ErrLocked)

	// Another process uses the lease, and so holds the lock.
	heir := session(t, c, concurrency.WithLease(s.Lease()))
	m := concurrency.NewMutex(heir, "m")
	must.OK(t, m.Lock(ctx))
	must.OK(t, m.Unlock(ctx))
	must.OK(t, heir.Close())
	_, err := concurrency.NewSession(ctx, c, concurrency.WithLease(s.Lease()))
	wantIs(t, "lease that is gone", err, errs.ErrLeaseNotFound)
}

func TestSessionEnds(t *testing.T) { synctest.Test(t, testSessionEnds) }

func testSessionEnds(t *testing.T) {
	c := testnode.Start(t).Client()
	life, end := context.WithCancel(testnode.Context(t))
	s := session(t, c, concurrency.WithContext(life))
	end()
	<-s.Done()
	wantIs(t, "session", s.Err(), concurrency.ErrSessionClosed)
	wantIs(t, "session", s.Err(), context.Canceled)
	wantIs(t, "lock", concurrency.NewMutex(s, "m").Lock(testnode.Context(t)), concurrency.ErrSessionClosed)

	s = session(t, c, concurrency.WithTTL(time.Second))
	_, err := c.Revoke(testnode.Context(t), s.Lease())
	must.OK(t, err)
	<-s.Done()
	wantIs(t, "session", s.Err(), concurrency.ErrSessionExpired)
	must.OK(t, s.Close())
}

func TestSessionOfClosedClient(t *testing.T) {
	n := testnode.Start(t)
	c := fresh(t, n.Conn())
	s := session(t, c)
	must.OK(t, c.Close())
	<-s.Done()
	wantIs(t, "session", s.Err(), client.ErrClosed)
}

// overtaken is a connection that calls before ahead of its second transaction. That transaction gets its response even
// if its context has ended.
type overtaken struct {
	grpc.ClientConnInterface
	before func()
	txns   atomic.Int64
}

func (o *overtaken) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if method == txnMethod && o.txns.Add(1) == 2 {
		o.before()
		ctx = context.WithoutCancel(ctx)
	}
	return o.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// A waiter reports that its session is closed, even if it first notices that Close has deleted its key.
func TestCloseOvertakesWaiter(t *testing.T) {
	n, ctx := testnode.Start(t), testnode.Context(t)
	must.OK(t, concurrency.NewMutex(session(t, n.Client()), "m").Lock(ctx))
	conn := &overtaken{ClientConnInterface: n.Conn()}
	s := session(t, fresh(t, conn))
	conn.before = func() { // the waiter has written its key, and is about to read the queue
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
	err := concurrency.NewMutex(s, "m").Lock(ctx)
	if !errors.Is(err, concurrency.ErrSessionClosed) || errors.Is(err, concurrency.ErrSessionExpired) {
		t.Errorf("got %v, want only %v", err, concurrency.ErrSessionClosed)
	}
}

// Without a connection, Close returns when the lease must have expired.
func TestSessionCloseCutOff(t *testing.T) {
	testenv.SkipLong(t)
	for _, wait := range []time.Duration{0, 50 * time.Second, 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f, c := over(t, testnode.Start(t))
			f.mute.Store(true)
			s, err := concurrency.NewSession(context.Background(), c, concurrency.WithTTL(time.Minute))
			must.OK(t, err)
			// The grant has a name, so it may have waited for the new cluster to raise its format level.
			start := time.Now()
			f.cut.Store(true)
			<-time.After(wait)
			wantIs(t, "close", s.Close(), context.DeadlineExceeded)
			if took, most := time.Since(start), max(time.Minute, wait+time.Second); took > most {
				t.Errorf("closed %v after %v, want %v at most", wait, took, most)
			}
		})
	}
}

// A number without a unit counts as seconds, as in etcd's package.
func TestTTLWithoutUnit(t *testing.T) {
	c := testnode.Start(t).Client()
	least := session(t, c, concurrency.WithTTL(time.Second)).TTL()
	for d, want := range map[time.Duration]time.Duration{
		60:               time.Minute,
		3600:             time.Hour,
		86400:            24 * time.Hour,
		86401:            least,
		0:                least,
		-60:              least,
		time.Nanosecond:  least,
		3000:             50 * time.Minute,
		time.Millisecond: least,
		time.Minute:      time.Minute,
	} {
		if got := session(t, c, concurrency.WithTTL(d)).TTL(); got != want {
			t.Errorf("WithTTL(%d) gives %v, want %v", int64(d), got, want)
		}
	}
}
