package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// pause is the time without a call after which an operation has had all its effects.
const pause = 5 * time.Millisecond

var errMeasured = errors.New("the measurement has ended")

// cost is the cost of one operation.
type cost struct{ entries, calls, milliseconds float64 }

// trial is one measurement. Its methods may only run in the goroutines of spawn, because an error ends the trial and
// the goroutine.
type trial struct {
	admin   *client.Client // its calls do not count
	address string
	dial    func() (_ grpc.ClientConnInterface, closeConn func() error, _ error)
	cpu     func() time.Duration
	connect connector

	ctx        context.Context
	end        context.CancelCauseFunc
	goroutines sync.WaitGroup
	calls      atomic.Int64
}

// measure sets up a row, and returns the mean cost of some repetitions of its operation.
func (t *trial) measure(ctx context.Context, r row, size, repeats int) (mean cost, _ error) {
	t.ctx, t.end = context.WithCancelCause(ctx)
	t.spawn(func() {
		t.count(name) // waits for the server
		operation := r.prepare(t, size)
		t.settle(20 * pause)
		operation() // opens streams, and fills caches
		t.settle(20 * pause)
		before := t.used()
		for range repeats {
			operation()
		}
		t.settle(pause)
		after, n := t.used(), float64(repeats)
		if r.perParty {
			n *= float64(size)
		}
		mean = cost{
			entries:      (after.entries - before.entries) / n,
			calls:        (after.calls - before.calls) / n,
			milliseconds: (after.milliseconds - before.milliseconds) / n,
		}
		t.end(errMeasured)
	})
	t.goroutines.Wait()
	if err := context.Cause(t.ctx); !errors.Is(err, errMeasured) {
		return cost{}, err
	}
	return mean, nil
}

// used returns the costs since the start.
func (t *trial) used() cost {
	status, err := services.NewMaintenanceClient(t.admin.Conn()).Status(t.ctx, &rpcpb.StatusRequest{})
	t.check(err)
	return cost{float64(status.RaftIndex), float64(t.calls.Load()), t.cpu().Seconds() * 1000}
}

func (t *trial) spawn(f func()) { t.goroutines.Go(f) }

// check ends the trial and the goroutine after an error, and ends the goroutine after the trial.
func (t *trial) check(err error) {
	if err != nil {
		t.end(err)
	}
	if t.ctx.Err() != nil {
		runtime.Goexit()
	}
}

// atEnd calls f when the trial has ended.
func (t *trial) atEnd(f func() error) {
	t.spawn(func() {
		<-t.ctx.Done()
		_ = f() // the result of the trial is known
	})
}

// each calls f with each number below n, in a number of goroutines, and waits for them.
func (t *trial) each(n, goroutines int, f func(i int)) {
	var wg sync.WaitGroup
	for first := range goroutines {
		wg.Go(func() {
			for i := first; i < n; i += goroutines {
				f(i)
			}
		})
	}
	wg.Wait()
	t.check(nil)
}

// settle waits until no client has made a call for some time.
func (t *trial) settle(quiet time.Duration) {
	for before := int64(-1); before != t.calls.Load(); {
		before = t.calls.Load()
		t.check(clock.Sleep(t.ctx, quiet))
	}
}

// count returns the number of keys with a prefix.
func (t *trial) count(prefix string) int {
	r, err := t.admin.Get(t.ctx, prefix, client.WithPrefix(), client.WithCountOnly())
	t.check(err)
	return int(r.Count)
}

// awaitKeys waits until at least n keys have a prefix, and the clients are quiet.
func (t *trial) awaitKeys(prefix string, n int) {
	for t.settle(pause); t.count(prefix) < n; {
		t.settle(pause)
	}
}

// receive returns the next value of a channel.
func receive[T any](t *trial, c <-chan T) (v T) {
	select {
	case v = <-c:
	case <-t.ctx.Done():
	}
	t.check(nil)
	return v
}

// expect ends the trial unless an operation has had the result that the row is about.
func (t *trial) expect(what string, ok bool) {
	if !ok {
		t.check(fmt.Errorf("expected %s", what))
	}
}

// countedConn counts the calls of a connection.
type countedConn struct {
	grpc.ClientConnInterface
	t *trial
}

// Invoke implements grpc.ClientConnInterface.
func (c countedConn) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	c.t.calls.Add(1)
	return c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c countedConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, desc, method, opts...)
	return c.t.counted(desc, s), err
}

// counted returns a stream whose messages count as calls, unless they renew leases.
func (t *trial) counted(desc *grpc.StreamDesc, s grpc.ClientStream) grpc.ClientStream {
	if s == nil || desc.StreamName == "LeaseKeepAlive" {
		return s
	}
	return countedStream{s, t}
}

type countedStream struct {
	grpc.ClientStream
	t *trial
}

// SendMsg implements grpc.ClientStream.
func (s countedStream) SendMsg(m any) error {
	s.t.calls.Add(1)
	return s.ClientStream.SendMsg(m)
}
