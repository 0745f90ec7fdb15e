package leasing_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/leasing"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testnode.ForExamples(m, &endpoints)) }

const (
	prefix = "leases/"
	txn    = "/etcdserverpb.KV/Txn"
	get    = "/etcdserverpb.KV/Range"
)

// world is a member with its clients, in virtual time.
type world struct {
	*testing.T
	ctx   context.Context
	node  *embed.Node
	plain *client.Client // a client without leasing
}

// run runs a test in virtual time, so that it does not depend on the speed of the machine.
func run(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		n := testnode.Start(t)
		test(&world{t, ctx, n, n.Client()})
	})
}

// elapse waits for d in virtual time.
func elapse(d time.Duration) { time.Sleep(d) }

// party returns a KV with its own connection.
func (w *world) party(opts ...leasing.Option) (*leasing.KV, *conn) {
	w.Helper()
	cc := &conn{ClientConnInterface: w.node.Conn(), calls: map[string]int{}, open: make(chan struct{})}
	close(cc.open)
	c, err := client.NewFromConn(cc)
	must.OK(w, err)
	w.Cleanup(func() { _ = c.Close() })
	kv, err := leasing.New(w.ctx, c, prefix, opts...)
	must.OK(w, err)
	w.Cleanup(func() { cc.heal(); kv.Close() })
	return kv, cc
}

// value returns the value of a key, or "" if the key does not exist.
func (w *world) value(kv *leasing.KV, key string) string {
	w.Helper()
	r, err := kv.Get(w.ctx, key)
	must.OK(w, err)
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

// want reads a key and checks its value.
func (w *world) want(kv *leasing.KV, key, value string) {
	w.Helper()
	if got := w.value(kv, key); got != value {
		w.Errorf("%s is %q, want %q", key, got, value)
	}
}

// leasedKey makes a KV hold a key.
func (w *world) leasedKey(kv *leasing.KV, key string) {
	w.Helper()
	for !kv.Holds(key) {
		_ = w.value(kv, key)
		time.Sleep(10 * time.Millisecond)
	}
}

// leasingKeys returns the number of leasing keys, without recall keys.
func (w *world) leasingKeys() int64 {
	w.Helper()
	r, err := w.plain.Get(w.ctx, prefix+"\x01", client.WithRange(prefix+"\xff"), client.WithCountOnly())
	must.OK(w, err)
	return r.Count
}

// fate is what happens to a call.
type fate int

const (
	done      fate = iota
	lost           // applied, but the response is lost
	late           // applied long after the caller got an error
	overQuota      // applied, but the response is ErrNoSpace
)

// conn is a connection that a test can interrupt, and whose calls it can count, lose and delay.
type conn struct {
	grpc.ClientConnInterface

	mu    sync.Mutex // guards the fields below
	calls map[string]int
	fate  func(method string, req any) fate
	late  []func()
	lag   func() time.Duration // delay of a message; nil for no delay
	open  chan struct{}        // closed unless the connection is cut
}

// cut stops all messages in both directions.
func (c *conn) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = make(chan struct{})
}

// heal ends cut.
func (c *conn) heal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.open:
	default:
		close(c.open)
	}
}

// pass waits for the delay of a message, and until the connection is not cut.
func (c *conn) pass(ctx context.Context) error {
	c.mu.Lock()
	open := c.open
	var lag time.Duration
	if c.lag != nil {
		lag = c.lag()
	}
	c.mu.Unlock()
	if lag > 0 {
		select {
		case <-time.After(lag):
		case <-ctx.Done():
		}
	}
	select {
	case <-open:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// fates sets the function that decides what happens to calls.
func (c *conn) fates(f func(method string, req any) fate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fate = f
}

// bad delays messages by up to 100 ms, and makes some transactions lost or late.
func (c *conn) bad(rnd *rand.Rand) {
	c.fates(func(method string, _ any) fate {
		if n := rnd.IntN(50); method == txn && n < 2 {
			return []fate{lost, late}[n]
		}
		return done
	})
	c.delays(func() time.Duration { return time.Duration(rnd.IntN(100)) * time.Millisecond })
}

// delays sets the delay of messages.
func (c *conn) delays(f func() time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lag = f
}

// arrive delivers the late calls.
func (c *conn) arrive() {
	c.mu.Lock()
	calls := c.late
	c.late = nil
	c.mu.Unlock()
	for _, f := range calls {
		f()
	}
}

// counted returns the number of calls of a method, and resets it.
func (c *conn) counted(method string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.calls[method]
	clear(c.calls)
	return n
}

func (c *conn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if err := c.pass(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	c.calls[method]++
	f := done
	if c.fate != nil {
		f = c.fate(method, req)
	}
	call := func() {
		_ = c.ClientConnInterface.Invoke(context.WithoutCancel(ctx), method, req, reply.(proto.Message).ProtoReflect().New().Interface())
	}
	if f == late {
		c.late = append(c.late, call)
	}
	c.mu.Unlock()
	if f == overQuota {
		call()
		return grpcerr.ToStatus(errs.ErrNoSpace)
	}
	if f == lost {
		call()
	}
	if f != done {
		return status.Error(codes.Unavailable, "the connection broke")
	}
	if err := c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...); err != nil {
		return err
	}
	return c.pass(ctx)
}

func (c *conn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	if err != nil {
		return nil, err
	}
	return &stream{s, c}, nil
}

// stream is a stream of a conn.
type stream struct {
	grpc.ClientStream
	conn *conn
}

func (s *stream) SendMsg(m any) error {
	if err := s.conn.pass(s.Context()); err != nil {
		return err
	}
	return s.ClientStream.SendMsg(m)
}

func (s *stream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	return s.conn.pass(s.Context())
}
