package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
)

// puts counts the calls of Put and responds to them.
func puts(n *atomic.Int64, err error) func(context.Context, *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
	return func(context.Context, *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
		n.Add(1)
		return &rpcpb.PutResponse{Header: &rpcpb.ResponseHeader{Revision: 2}}, grpcerr.ToStatus(err)
	}
}

func ranges(n *atomic.Int64, err error) func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
	return func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
		n.Add(1)
		return &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{Revision: 2}}, grpcerr.ToStatus(err)
	}
}

// A write that was not sent goes to another endpoint, once.
func TestWriteFailsOverWhenNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		var a, b atomic.Int64
		n.at("a").onPut, n.at("b").onPut = puts(&a, nil), puts(&b, nil)
		n.at("a").down()
		c := n.client([]string{"a", "b"})
		for range 10 {
			if _, err := c.Put(deadline(t, time.Second), "k", "v"); err != nil {
				t.Fatal(err)
			}
		}
		if a.Load() != 0 || b.Load() != 10 {
			t.Fatalf("a ran %d, b ran %d; want 0 and 10", a.Load(), b.Load())
		}
	})
}

// A write waits while the cluster is down, because it was not sent.
func TestWriteWaitsForCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a")
		var a atomic.Int64
		n.at("a").onPut = puts(&a, nil)
		n.at("a").down()
		c := n.client([]string{"a"})
		time.AfterFunc(3*time.Second, n.at("a").up)
		if _, err := c.Put(deadline(t, 10*time.Second), "k", "v"); err != nil {
			t.Fatal(err)
		}
		if a.Load() != 1 {
			t.Fatalf("ran %d times", a.Load())
		}
	})
}

// If the cluster stays down, the error says so, and that the write was not applied.
func TestWriteNeverSentIsCertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a")
		n.at("a").down()
		_, err := n.client([]string{"a"}).Put(deadline(t, time.Second), "k", "v")
		var ce *client.CallError
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrUnknownOutcome) || !errors.As(err, &ce) {
			t.Fatalf("got %v", err)
		}
		if ce.Endpoint != "a" || ce.Last == nil || status.Code(ce.Last) != codes.Unavailable {
			t.Fatalf("got %+v", ce)
		}
	})
}

// A write whose connection breaks after it was received is not repeated, and its outcome is
// unknown.
func TestWriteCutIsUnknown(t *testing.T) {
	n := newNetwork(t, "a", "b")
	var ran atomic.Int64
	for _, name := range []string{"a", "b"} {
		m := n.at(name)
		m.onPut = func(ctx context.Context, _ *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
			ran.Add(1)
			m.cut()
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}
	_, err := n.client([]string{"a", "b"}).Put(deadline(t, time.Minute), "k", "v")
	if !errors.Is(err, client.ErrUnknownOutcome) || ran.Load() != 1 {
		t.Fatalf("ran %d times: %v", ran.Load(), err)
	}
}

// After a timeout at a frozen member, or on the server, the outcome of a write is unknown.
func TestWriteTimeoutIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a")
		var ran atomic.Int64
		n.at("a").onPut = puts(&ran, nil)
		c := n.client([]string{"a"})
		if _, err := c.Put(deadline(t, time.Second), "k", "v"); err != nil {
			t.Fatal(err)
		}
		n.at("a").freeze()
		_, err := c.Put(deadline(t, time.Second), "k", "v")
		if !errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("frozen: %v", err)
		}
	})
}

// Each response of a server has the right effect on writes and reads.
func TestAnswers(t *testing.T) {
	for _, tt := range []struct {
		err         error
		maybe       bool  // the outcome of a write is unknown
		write, read int64 // number of attempts, of at most 3
	}{
		{errs.ErrNoSpace, false, 1, 1},
		{errs.ErrLeaseNotFound, false, 1, 1},
		{errs.ErrPermissionDenied, false, 1, 1},
		{errs.ErrRequestTooLarge, false, 1, 1},
		{errs.ErrNoLeader, false, 3, 3},
		{errs.ErrTooManyRequests, false, 3, 3},
		{errs.ErrNotSupportedForLearner, false, 3, 3},
		{errs.ErrTimeout, true, 1, 3},
		{errs.ErrTimeoutDueToLeaderFail, true, 1, 3},
		{errs.ErrDiverged, true, 1, 3},
		{errs.ErrStopped, true, 1, 3},
		{errs.ErrLeaderChanged, true, 1, 3},
		{status.Error(codes.Unavailable, "going away"), true, 1, 3},
		{errs.ErrDeadlineExceeded, true, 1, 2},
		{status.Error(codes.DeadlineExceeded, "context deadline exceeded"), true, 1, 2},
		{status.Error(codes.Internal, "broken"), true, 1, 2},
		{status.Error(codes.Unknown, "unknown"), true, 1, 2},
		{status.Error(codes.ResourceExhausted, "response too large"), true, 1, 1},
		{status.Error(codes.InvalidArgument, "no"), false, 1, 1},
	} {
		t.Run(tt.err.Error(), func(t *testing.T) {
			n := newNetwork(t, "a", "b")
			var calls atomic.Int64
			for _, name := range []string{"a", "b"} {
				n.at(name).onPut, n.at(name).onRange = puts(&calls, tt.err), ranges(&calls, tt.err)
			}
			retry := client.DefaultRetryPolicy()
			retry.MaxAttempts = 3
			c := n.client([]string{"a", "b"}, client.WithRetry(retry))
			_, err := c.Put(deadline(t, time.Minute), "k", "v")
			checkAnswer(t, "write", err, tt.err, calls.Swap(0), tt.write)
			if got := errors.Is(err, client.ErrUnknownOutcome); got != tt.maybe {
				t.Errorf("unknown outcome %v, want %v: %v", got, tt.maybe, err)
			}
			_, err = c.Get(deadline(t, time.Minute), "k")
			checkAnswer(t, "read", err, tt.err, calls.Load(), tt.read)
			if errors.Is(err, client.ErrUnknownOutcome) {
				t.Errorf("a read has an unknown outcome: %v", err)
			}
		})
	}
}

func checkAnswer(t *testing.T, what string, got, want error, calls, attempts int64) {
	t.Helper()
	if known, ok := want.(*errs.Error); ok && !errors.Is(got, known) {
		t.Errorf("%s: got %v, want %v", what, got, known)
	} else if !ok && status.Code(got) != status.Code(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
	if calls != attempts {
		t.Errorf("%s: %d attempts, want %d", what, calls, attempts)
	}
}

// Calls that need a leader contain the metadata for that, and serializable ones do not.
func TestMetadata(t *testing.T) {
	n := newNetwork(t, "a")
	var leader, version []string
	n.at("a").onRange = func(ctx context.Context, _ *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
		md, _ := metadata.FromIncomingContext(ctx)
		leader, version = md.Get("hasleader"), md.Get("client-api-version")
		return new(rpcpb.RangeResponse), nil
	}
	c := n.client([]string{"a"})
	get(t, c)
	if len(leader) != 1 || leader[0] != "true" || len(version) != 1 {
		t.Fatalf("hasleader %v, client-api-version %v", leader, version)
	}
	if _, err := c.Get(deadline(t, time.Minute), "k", client.WithSerializable()); err != nil {
		t.Fatal(err)
	}
	if len(leader) != 0 {
		t.Fatalf("a serializable read asks for a leader")
	}
}

// A transaction that only reads is repeated. A transaction that can write is not.
func TestTxnRetry(t *testing.T) {
	n := newNetwork(t, "a")
	var calls atomic.Int64
	n.at("a").onTxn = func(context.Context, *rpcpb.TxnRequest) (*rpcpb.TxnResponse, error) {
		calls.Add(1)
		return nil, grpcerr.ToStatus(errs.ErrTimeout)
	}
	retry := client.DefaultRetryPolicy()
	retry.MaxAttempts = 3
	c := n.client([]string{"a"}, client.WithRetry(retry))
	ctx := deadline(t, time.Minute)
	reads := client.OpTxn(nil, []client.Op{client.OpGet("a")}, nil)
	if _, err := c.Txn(ctx).Then(reads, client.OpGet("b")).Commit(); !errors.Is(err, errs.ErrTimeout) || calls.Swap(0) != 3 {
		t.Fatalf("reading: %v", err)
	}
	writes := client.OpTxn(nil, nil, []client.Op{client.OpDelete("a")})
	_, err := c.Txn(ctx).Then(reads).Else(writes).Commit()
	if !errors.Is(err, client.ErrUnknownOutcome) || calls.Load() != 1 {
		t.Fatalf("writing: %d calls, %v", calls.Load(), err)
	}
}

// Close ends the calls in flight, also over a connection that stays open.
func TestCloseEndsCalls(t *testing.T) {
	n := newNetwork(t, "a")
	own, err := grpc.NewClient("passthrough:///a:2379", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.New())),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return n.dial(ctx, "tcp", address) }))
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close() // error ignored: the test is over
	over, err := client.NewFromConn(own)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]*client.Client{"own connection": n.client([]string{"a"}), "NewFromConn": over} {
		t.Run(name, func(t *testing.T) {
			started := make(chan struct{})
			hang := func(ctx context.Context) error {
				started <- struct{}{}
				<-ctx.Done()
				return ctx.Err()
			}
			m := n.at("a")
			m.onRange = func(ctx context.Context, r *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
				if r.CountOnly {
					return &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{Revision: 2}, Count: 1}, nil
				}
				return nil, hang(ctx)
			}
			m.onPut = func(ctx context.Context, _ *rpcpb.PutRequest) (*rpcpb.PutResponse, error) { return nil, hang(ctx) }
			m.onLock = func(ctx context.Context, _ *lockpb.LockRequest) (*lockpb.LockResponse, error) { return nil, hang(ctx) }
			m.onRangeStream = func(_ *rpcpb.RangeRequest, s grpc.ServerStreamingServer[rpcpb.RangeStreamResponse]) error {
				return hang(s.Context())
			}
			m.onSnapshot = func(_ *rpcpb.SnapshotRequest, s grpc.ServerStreamingServer[rpcpb.SnapshotResponse]) error {
				return hang(s.Context())
			}
			ctx := deadline(t, time.Minute)
			calls := map[string]func() error{
				"get":  func() error { _, err := c.Get(ctx, "k"); return err },
				"put":  func() error { _, err := c.Put(ctx, "k", "v"); return err },
				"lock": func() error { _, err := c.Lock(ctx, &lockpb.LockRequest{Name: []byte("l")}); return err },
				"scan": func() error {
					s, err := c.Scan(ctx, "k")
					if err != nil {
						return err
					}
					for _, err := range s.All() {
						return err
					}
					return nil
				},
				"snapshot": func() error { _, err := c.Snapshot(ctx, ""); return err },
			}
			var wg sync.WaitGroup
			for name, f := range calls {
				wg.Go(func() {
					if err := f(); err == nil || ctx.Err() != nil {
						t.Errorf("%s returned %v after Close", name, err)
					}
				})
			}
			for range calls {
				<-started
			}
			if err := c.Close(); err != nil {
				t.Error(err)
			}
			wg.Wait()
		})
	}
}

// After Close, every call returns ErrClosed, and Close can be called again.
func TestClosed(t *testing.T) {
	n := newNetwork(t, "a")
	c := n.client([]string{"a"})
	for range 2 {
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	ctx := deadline(t, time.Minute)
	_, err := c.Get(ctx, "k")
	_, werr := c.Watch(ctx, "k").Next(ctx)
	k := c.KeepAlive(ctx, 1)
	<-k.Done()
	for _, err := range []error{err, werr, k.Err(), c.SetEndpoints("a")} {
		if !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v", err)
		}
	}
}

// A write that is larger than the limit, or whose context has ended before the call, is not sent.
func TestWritesNotSent(t *testing.T) {
	n := newNetwork(t, "a")
	var ran atomic.Int64
	n.at("a").onPut = puts(&ran, nil)
	c := n.client([]string{"a"})
	if _, err := c.Put(deadline(t, time.Minute), "k", "v"); err != nil {
		t.Fatal(err)
	}
	_, err := c.Put(deadline(t, time.Minute), "k", strings.Repeat("v", client.DefaultMaxSendBytes))
	if !errors.Is(err, errs.ErrRequestTooLarge) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("too large: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Put(ended, "k", "v"); !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("ended context: %v", err)
	}
	if ran.Load() != 1 {
		t.Errorf("the server ran %d writes, want 1", ran.Load())
	}
}

// punctual is a connection to a server that ends each call at its deadline.
type punctual struct{ grpc.ClientConnInterface }

func (punctual) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	d, _ := ctx.Deadline()
	time.Sleep(time.Until(d))
	return status.Error(codes.DeadlineExceeded, "context deadline exceeded")
}

// late is a context that ends after its deadline, as on a busy machine.
type late struct {
	context.Context
	deadline time.Time
}

func (l late) Deadline() (time.Time, bool) { return l.deadline, true }

// A call whose deadline has passed returns context.DeadlineExceeded, also if the server notices it first.
func TestServerNoticesDeadlineFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.NewFromConn(punctual{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for name, call := range map[string]func(context.Context) error{
			"Get":    func(ctx context.Context) error { _, err := c.Get(ctx, "k"); return err },
			"Status": func(ctx context.Context) error { _, err := c.Status(ctx, ""); return err },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := call(late{ctx, time.Now().Add(time.Second - time.Millisecond)}); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", name, err)
			}
			cancel()
		}
	})
}
