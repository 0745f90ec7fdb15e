package concurrency_test

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// moving is a connection that sends Lock calls to one member until left is set, and all other calls
// to another member.
type moving struct {
	grpc.ClientConnInterface
	first grpc.ClientConnInterface
	left  atomic.Bool
}

func (m *moving) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if method == services.Lock_Lock_FullMethodName && !m.left.Load() {
		return m.first.Invoke(ctx, method, args, reply, opts...)
	}
	return m.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// A waiter moves to another member when its member stops.
func TestSemaphoreMemberStops(t *testing.T) {
	nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
	ctx := testnode.Context(t)
	c := nodes[1].Client()
	holder := concurrency.NewSemaphore(session(t, c), "m", 1)
	must.OK(t, holder.Lock(ctx))
	conn := &moving{ClientConnInterface: nodes[1].Conn(), first: nodes[0].Conn()}
	m := concurrency.NewSemaphore(session(t, fresh(t, conn)), "m", 1)
	got := make(chan error, 1)
	go func() { got <- m.Lock(ctx) }()
	count(t, c, "m/", 2)
	conn.left.Store(true)
	must.OK(t, nodes[0].Close())
	must.OK(t, holder.Unlock(ctx))
	must.OK(t, <-got)
	count(t, c, "m/", 1)
}
