package proxy

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The log has one warning when the cluster does not answer, and one message when it does again.
func TestReportHealth(t *testing.T) {
	n, ctx := testnode.Start(t), testnode.Context(t)
	var down atomic.Bool
	down.Store(true)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		if down.Load() {
			return nil, errors.New("no route")
		}
		return n.Dialer()(ctx, address)
	}
	asked := make(chan struct{}, 1)
	count := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		select {
		case asked <- struct{}{}:
		default:
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	retry := client.DefaultRetryPolicy()
	retry.MaxAttempts = 1
	c, err := client.New([]string{"node:1"}, client.WithRetry(retry), client.WithDialer(dial), client.WithGRPC(grpc.WithUnaryInterceptor(count)))
	must.OK(t, err)
	defer c.Close() // always returns nil
	logged := make(chan zapcore.Entry, 10)
	log := zap.NewNop().WithOptions(zap.WrapCore(func(zapcore.Core) zapcore.Core {
		return zapcore.RegisterHooks(zapcore.NewCore(zapcore.NewJSONEncoder(zapcore.EncoderConfig{}), zapcore.AddSync(discard{}), zap.InfoLevel),
			func(e zapcore.Entry) error { logged <- e; return nil })
	}))
	m, _ := newMetrics()
	p := &Proxy{client: c, cfg: Config{Logger: log}, hub: newHub(ctx, nil, nil, 0, m)}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		p.reportHealth(ctx, time.Millisecond)
	}()
	if e := <-logged; e.Level != zap.WarnLevel {
		t.Errorf("first message %v", e)
	}
	for range 3 { // the last of these checks begins after the first two have failed
		<-asked
	}
	down.Store(false)
	if e := <-logged; e.Level != zap.InfoLevel {
		t.Errorf("second message %v", e)
	}
	cancel()
	<-ended
	if len(logged) > 0 {
		t.Errorf("another message: %v", <-logged)
	}
}

type discard struct{}

func (discard) Write(b []byte) (int, error) { return len(b), nil }
