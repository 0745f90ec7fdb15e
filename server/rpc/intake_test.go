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
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

func TestIntake(t *testing.T) {
	for name, c := range map[string]struct {
		size             int
		stalls           bool
		running, refused int32
	}{
		"small":    {100, false, 300, 0},
		"large":    {1<<20 - 10, false, 3, 41},
		"stalling": {0, true, 2, 42}, // those that wait leave no room for late ones
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var running, refused, counted atomic.Int32
				in, end := newIntake(&Config{Node: new(testMember), MemoryBytes: 64 << 20}, func() { counted.Add(1) }), make(chan struct{})
				handler := only(in).limit(func(_ any, _ context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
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
				if time.Sleep(maxWait); refused.Load() != 300-c.running || counted.Load() != refused.Load() {
					t.Errorf("after the longest wait, %d calls were refused, and %d counted", refused.Load(), counted.Load())
				}
				close(end)
				if wg.Wait(); in.waiting.Load() != 0 || !in.room.TryAcquire(4<<20) {
					t.Errorf("after %d calls, memory is still held", running.Load())
				}
			})
		})
	}
}

// Requests that do not arrive let others pass, as long as they fit into the memory for waiting.
func TestIntakeOfLateRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, arrive := newIntake(&Config{Node: new(testMember), MemoryBytes: 64 << 20}, func() {}), make(chan struct{})
		var reading atomic.Int32
		handler := only(in).limit(func(_ any, _ context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			reading.Add(1)
			return nil, dec(&rpcpb.PutRequest{Value: make([]byte, 1<<20)})
		})
		var wg sync.WaitGroup
		for range 12 {
			wg.Go(func() { _, _ = handler(nil, t.Context(), func(any) error { <-arrive; return nil }, nil) })
			time.Sleep(arrivalTime + time.Millisecond)
		}
		if reading.Load() != 8+2 {
			t.Errorf("%d requests are being read", reading.Load())
		}
		close(arrive)
		if wg.Wait(); in.waiting.Load() != 0 || !in.room.TryAcquire(4<<20) {
			t.Error("memory is still held")
		}
	})
}

func only(in *intake) *intakes {
	all := new(intakes)
	all.current.Store(in)
	return all
}

func TestChangedLimitOfMemory(t *testing.T) {
	s := serve(t, nil)
	fillKeys(t, s.testMember, 30)
	kv := services.NewKVClient(s.conn)
	for _, memory := range []int64{0, 2 << 20, 1 << 30, 2 << 20, 0} {
		s.SetMemory(memory, uint(memory/5))
		if _, err := kv.Range(with(t), allKeys()); errors.Is(grpcerr.FromStatus(err), errs.ErrResponseTooLarge) != (memory == 2<<20) {
			t.Errorf("a range with %d bytes of memory: %v", memory, err)
		}
		if _, err := kv.Put(with(t), &rpcpb.PutRequest{Key: []byte("k")}); err != nil {
			t.Errorf("a put with %d bytes of memory: %v", memory, err)
		}
	}
}
