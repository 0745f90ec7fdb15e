package group_test

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
)

// over returns a client that uses a connection.
func (w *world) over(conn grpc.ClientConnInterface) *client.Client {
	c, err := client.NewFromConn(conn)
	must.OK(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() }) // returns nil
	return c
}

// host is the machine of an instance, as its connection shows it. Virtual time has one clock, and
// an instance compares only the TTL with the cluster. So a slow clock is a TTL that seems longer.
type host struct {
	*testconn.Conn
	latency time.Duration
	skew    int64        // seconds that are added to each renewal
	resume  atomic.Int64 // end of the pause, in Unix nanoseconds
	late    atomic.Bool  // the host may notice a loss too late
}

// awake waits for the end of a pause.
func (h *host) awake() { pass(time.Until(time.Unix(0, h.resume.Load()))) }

func (h *host) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	pass(h.latency)
	h.awake()
	defer h.awake()
	return h.Conn.Invoke(ctx, method, args, reply, opts...)
}

func (h *host) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := h.Conn.NewStream(ctx, d, method, opts...)
	return hostStream{s, h}, err
}

type hostStream struct {
	grpc.ClientStream
	h *host
}

func (s hostStream) SendMsg(m any) error {
	s.h.awake()
	return s.ClientStream.SendMsg(m)
}

func (s hostStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	pass(s.h.latency)
	s.h.awake()
	if r, ok := m.(*rpcpb.LeaseKeepAliveResponse); ok && r.TTL > 0 {
		r.TTL += s.h.skew
	}
	return err
}
