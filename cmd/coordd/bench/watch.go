package bench

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/client"
)

const (
	// stampSize is the number of bytes at the beginning of a value that contain the time of the write.
	stampSize = 19
	// eventTime is the longest time to wait for the last events.
	eventTime = 10 * time.Second
)

// fanOut is the state of the workload watch.
type fanOut struct {
	*run
	epoch    time.Time // the stamps of values count from here
	watching sync.WaitGroup
	writes   atomic.Int64 // number of successful writes
	events   atomic.Int64 // number of events that have arrived
}

// startWatch starts the watchers. Its operation writes a key, whose event goes to all watchers. Their
// delays are measured from the time at which the write was due.
func startWatch(ctx context.Context, r *run) (operation, error) {
	now, err := r.clients[0].Get(ctx, r.Prefix)
	if err != nil {
		return nil, err
	}
	f := &fanOut{run: r, epoch: time.Now()}
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	for i := range r.Watchers {
		w := r.clients[i%len(r.clients)].Watch(
			watching,
			r.Prefix,
			client.WithPrefix(),
			client.WithRev(now.Header.Revision+1),
			client.WithoutDeletes(),
		)
		f.watching.Go(func() { f.follow(watching, w) })
	}
	r.last = func() { f.end(watching, stop) }
	return func(ctx context.Context, w *worker, n int64, t *timer) error {
		stamp := fmt.Sprintf("%0*d", stampSize, t.last.Sub(f.epoch))
		_, err := w.client.Put(ctx, w.key(n%int64(w.Keys)), stamp+w.value[min(len(w.value), stampSize):])
		if err == nil {
			f.writes.Add(1)
		}
		return t.step("put", err)
	}, nil
}

// lastKey is the key whose event ends the watchers.
func (f *fanOut) lastKey() string { return f.Prefix + "last" }

// follow measures the delays of the events of a watcher, until that of lastKey.
func (f *fanOut) follow(ctx context.Context, w *client.Watcher) {
	defer w.Close()
	for {
		resp, err := w.Next(ctx)
		if err != nil {
			if ctx.Err() == nil {
				f.rec.fail(fmt.Errorf("a watcher has ended: %w", err))
			}
			return
		}
		now := time.Since(f.epoch)
		for _, e := range resp.Events {
			if string(e.Kv.Key) == f.lastKey() {
				return
			}
			if stamp, err := strconv.ParseInt(strings.TrimLeft(string(e.Kv.Value[:min(len(e.Kv.Value), stampSize)]), "0"), 10, 64); err == nil {
				f.rec.add("event", now-time.Duration(stamp))
				f.events.Add(1)
			}
		}
	}
}

// end waits until all watchers have received all events. It counts the missing ones as errors.
func (f *fanOut) end(ctx context.Context, stop func()) {
	ctx, cancel := context.WithTimeout(ctx, eventTime)
	defer cancel()
	if _, err := f.clients[0].Put(ctx, f.lastKey(), ""); err != nil {
		stop()
	}
	release := context.AfterFunc(ctx, stop) // ends the watchers that have not received the last event
	f.watching.Wait()
	release()
	stop()
	if lost := f.writes.Load()*int64(f.Watchers) - f.events.Load(); lost > 0 {
		f.rec.fail(fmt.Errorf("%d events did not arrive within %v after the last write", lost, eventTime))
	}
}
