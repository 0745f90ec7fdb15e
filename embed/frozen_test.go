package embed_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// process is a client in a process of its own, which a test can freeze.
type process struct {
	*grpc.ClientConn
	frozen atomic.Pointer[chan struct{}] // closed when the process continues; nil while it runs
	delay  time.Duration                 // of everything that the process receives
}

func newProcess(t *testing.T, n *embed.Node) *process {
	t.Helper()
	p := &process{}
	var err error
	p.ClientConn, err = grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := n.Dialer()(ctx, address)
			return processConn{conn, p}, err
		}))
	must.OK(t, err)
	t.Cleanup(func() { _ = p.Close() })
	return p
}

// freeze stops the process until the returned function is called.
func (p *process) freeze() (thaw func()) {
	frozen := make(chan struct{})
	p.frozen.Store(&frozen)
	return func() {
		p.frozen.Store(nil)
		close(frozen)
	}
}

// wait returns when the process is not frozen.
func (p *process) wait() {
	if frozen := p.frozen.Load(); frozen != nil {
		<-*frozen
	}
}

type processConn struct {
	net.Conn
	p *process
}

func (c processConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(c.p.delay)
	c.p.wait()
	return n, err
}

func (c processConn) Write(b []byte) (int, error) {
	c.p.wait()
	return c.Conn.Write(b)
}

// held returns the number of owner keys of locks whose names begin with l.
func held(t *testing.T, n *embed.Node) int64 {
	t.Helper()
	r, err := n.Client().Get(context.Background(), "l", client.WithPrefix(), client.WithCountOnly())
	must.OK(t, err)
	return r.Count
}

// A client without a lease keeps its locks while it lives, also if it does nothing or is frozen for
// a moment. A client that stays frozen loses them after the TTL, although its connection lives.
func TestFrozenClientLosesLocks(t *testing.T) { synctest.Test(t, testFrozenClientLosesLocks) }

func testFrozenClientLosesLocks(t *testing.T) {
	n := testnode.Start(t)
	p := newProcess(t, n)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	const ttl = 20
	_, err := services.NewLockClient(p).Lock(ctx, &lockpb.LockRequest{Name: []byte("l1"), Ttl: ttl})
	must.OK(t, err)
	_, err = services.NewElectionClient(p).Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("l2"), Ttl: ttl})
	must.OK(t, err)
	stream, err := services.NewLocksClient(p).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("l3"), Ttl: ttl})
	must.OK(t, err)
	_, err = stream.Recv()
	must.OK(t, err)
	go func() { _, _ = services.NewLockClient(p).Lock(ctx, &lockpb.LockRequest{Name: []byte("l1"), Ttl: ttl}) }()

	time.Sleep(3 * ttl * time.Second)
	thaw := p.freeze()
	time.Sleep(ttl / 2 * time.Second)
	thaw()
	time.Sleep(3 * ttl * time.Second)
	if got := held(t, n); got != 4 {
		t.Fatalf("%d of 4 owner keys exist, although the client lives", got)
	}
	thaw = p.freeze()
	time.Sleep((ttl + 1) * time.Second)
	if got := held(t, n); got != 0 {
		t.Errorf("%d owner keys of a frozen client exist after the TTL", got)
	}
	thaw()
	for {
		r, err := stream.Recv()
		must.OK(t, err)
		if r.State == coorddpb.HoldState_HOLD_LOST {
			break
		}
	}
}

// If a call times out although the lock was granted, the lock is free after the TTL, even if the
// client lives. That is so if the answer comes just after the deadline, and if it comes much later.
// A client with a later deadline keeps its lock.
func TestTimedOutClientLosesLocks(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 3 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testTimedOutClientLosesLocks(t, delay) })
		})
	}
}

func testTimedOutClientLosesLocks(t *testing.T, delay time.Duration) {
	n := testnode.Start(t)
	p := newProcess(t, n)
	p.delay = delay
	lock := func(name string, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_, err := services.NewLockClient(p).Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Ttl: 20})
		return err
	}
	must.OK(t, lock("l/patient", time.Minute))
	var mu sync.Mutex
	var calls sync.WaitGroup
	timedOut := 0
	for i := range 40 {
		calls.Go(func() {
			if err := lock(fmt.Sprint("l/", i), time.Duration(i)*delay/20); status.Code(err) == codes.DeadlineExceeded {
				mu.Lock()
				defer mu.Unlock()
				timedOut++
			} else if err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if got := held(t, n); timedOut < 10 || got < 30 {
		t.Fatalf("%d calls timed out and %d locks are held, so the test shows nothing", timedOut, got)
	}
	time.Sleep(21 * time.Second)
	if got := held(t, n); got != 1 {
		t.Errorf("%d locks are held after the TTL, want only that of the patient client", got)
	}
}
