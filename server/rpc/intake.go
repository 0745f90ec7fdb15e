package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
)

const (
	// smallWindow replaces streamWindow if memory is short. gRPC has no smaller one.
	smallWindow = 64 << 10
	// arrivalTime is the time for which a request that does not arrive keeps its memory from others.
	arrivalTime = time.Second
)

// intake bounds the memory of the writes that a member has read and not answered yet. The size of a request is unknown
// until it is read. So a call first waits for the largest size, and then returns what it does not need. While it waits,
// gRPC keeps only one window of it.
type intake struct {
	room       *semaphore.Weighted
	largest    int64
	waiting    atomic.Int64
	maxWaiting int64
}

// window returns the flow-control window of a stream.
func (c *Config) window() int32 {
	if 0 < c.MemoryBytes && c.MemoryBytes < 1<<30 {
		return smallWindow
	}
	return streamWindow
}

// newIntake returns the intake for a limit of memory, or nil if there is none.
func newIntake(c *Config) *intake {
	if c.MemoryBytes == 0 {
		return nil
	}
	largest := int64(c.MaxRequestBytes) + receiveOverhead
	return &intake{room: semaphore.NewWeighted(max(c.MemoryBytes/16, 2*largest)), largest: largest, maxWaiting: c.MemoryBytes / 4 / int64(c.window())}
}

// limit wraps the handler of a method whose requests may be large.
func (in *intake) limit(next grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		if err := in.wait(ctx); err != nil {
			return nil, err
		}
		var held atomic.Int64
		held.Store(in.largest)
		shrink := func(to int64) {
			if was := held.Load(); was > to && held.CompareAndSwap(was, to) {
				in.room.Release(was - to)
			}
		}
		late := time.AfterFunc(arrivalTime, func() { shrink(0) })
		defer func() {
			late.Stop()
			in.room.Release(held.Swap(0))
		}()
		return next(srv, ctx, func(request any) error {
			err := dec(request)
			if sized, ok := request.(interface{ SizeVT() int }); late.Stop() && ok {
				shrink(int64(sized.SizeVT()))
			}
			return err
		}, interceptor)
	}
}

// wait takes the memory for the largest request.
func (in *intake) wait(ctx context.Context) error {
	if in.room.TryAcquire(in.largest) {
		return nil
	}
	defer in.waiting.Add(-1)
	if in.waiting.Add(1) > in.maxWaiting {
		return errs.ErrTooManyRequests
	}
	return in.room.Acquire(ctx, in.largest)
}
