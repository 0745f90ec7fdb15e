package main

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	groupSize  = 6
	callPeriod = 20 * time.Millisecond
	callLimit  = 3 * time.Second
	retryPause = 50 * time.Millisecond
)

// instance is a client with a lease and a watch.
type instance struct {
	conn    conn
	session session
	newest  atomic.Int64 // the highest time that the watch has delivered, in Unix nanoseconds
}

func (in *instance) put(ctx context.Context) error {
	return in.conn.put(ctx, clockKey, strconv.FormatInt(time.Now().UnixNano(), 10))
}

func (in *instance) get(ctx context.Context) error { return in.conn.get(ctx, clockKey) }

// seen records an event. Only the goroutine of the watch calls it.
func (in *instance) seen(value []byte) {
	if at, err := strconv.ParseInt(string(value), 10, 64); err == nil && at > in.newest.Load() {
		in.newest.Store(at)
	}
}

// group is the clients of one kind.
type group []*instance

// connectGroup connects clients, each with the members in another order.
func connectGroup(ctx context.Context, dial dialer, members []*member) (g group, err error) {
	for i := range groupSize {
		in := &instance{}
		if in.conn, err = dial(ctx, rotate(members, i)); err != nil {
			return nil, err
		}
		if err := in.get(ctx); err != nil {
			return nil, err
		}
		// Without this pause, all streams would go to the member that was connected first.
		sleep(ctx, 30*time.Millisecond)
		if in.session, err = in.conn.openSession(ctx, keyPrefix+"unused"); err != nil {
			return nil, err
		}
		in.newest.Store(time.Now().UnixNano())
		go in.conn.watch(ctx, clockKey, in.seen)
		g = append(g, in)
	}
	return g, nil
}

// run starts a put and a get in each period, without waiting for earlier calls. It returns after
// the window, when the last call has ended.
func (g group) run(ctx context.Context, w window) figures {
	t := &tally{window: w}
	var calls sync.WaitGroup
	var oldest time.Duration
	for n, at := 0, time.Now(); at.Before(w.end) && sleep(ctx, time.Until(at)); n, at = n+1, at.Add(callPeriod) {
		calls.Go(func() { t.call(ctx, at, g[n%len(g)].put) })
		calls.Go(func() { t.call(ctx, at, g[n%len(g)].get) })
		if w.contains(at) {
			for _, in := range g {
				oldest = max(oldest, at.Sub(time.Unix(0, in.newest.Load())))
			}
		}
	}
	calls.Wait()
	f := t.figures()
	f[stale], f[lostLeases] = oldest.Seconds(), 0
	for _, in := range g {
		select {
		case <-in.session.Done():
			f[lostLeases]++
		default:
		}
	}
	return f
}

// sleep waits for d or the end of ctx, and reports whether ctx is still alive.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
