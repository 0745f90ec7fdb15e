package rpc

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestIntake(t *testing.T) {
	for name, c := range map[string]struct {
		size             int
		stalls           bool
		running, refused int32
	}{
		"small":    {100, false, 300, 0},
		"large":    {1<<20 - 10, false, 3, 41},
		"stalling": {0, true, 4, 42}, // two, and two more after arrivalTime
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in, end := newIntake(&Config{MemoryBytes: 64 << 20, MaxRequestBytes: 1536 << 10}), make(chan struct{})
				var running, refused atomic.Int32
				handler := in.limit(func(_ any, _ context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
					running.Add(1)
					err := dec(new(rpcpb.PutRequest))
					<-end
					return nil, err
				})
				value := make([]byte, c.size)
				var wg sync.WaitGroup
				for range 300 {
					wg.Go(func() {
						if _, err := handler(nil, t.Context(), func(r any) error {
							if r.(*rpcpb.PutRequest).Value = value; c.stalls {
								<-end
							}
							return nil
						}, nil); errors.Is(err, errs.ErrTooManyRequests) {
							refused.Add(1)
						}
					})
					synctest.Wait()
				}
				time.Sleep(arrivalTime * 3 / 2)
				if running.Load() != c.running || refused.Load() != c.refused {
					t.Errorf("%d calls run, and %d were refused", running.Load(), refused.Load())
				}
				close(end)
				if wg.Wait(); running.Load()+refused.Load() != 300 || !in.room.TryAcquire(4<<20) {
					t.Errorf("after %d calls, memory is still held", running.Load())
				}
			})
		})
	}
}
