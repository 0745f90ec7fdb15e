package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// load is a number of workers that repeat an operation without a pause.
type load[C conn] struct {
	workers, conns int
	// op is the operation number i of a worker.
	op func(ctx context.Context, c C, worker, i int) error
	// pace, if set, is called before each operation. Its time does not count as latency.
	pace func(ctx context.Context)
	// beside, if set, runs during the measured time, and extends it if necessary.
	beside func(ctx context.Context) error
	// events, if set, counts what the rate and the processor times refer to, instead of operations.
	events *atomic.Int64
}

// failures counts errors, and logs the first one.
type failures struct{ atomic.Int64 }

func (f *failures) add(t *trial, err error) {
	if f.Add(1) == 1 {
		fmt.Fprintf(t.log, "%s: first error: %v\n", t.name, err)
	}
}

// drive runs a load, and measures the operations that end within the measured time. Before that
// time, the load runs for a fifth of it.
func drive[C conn](ctx context.Context, t *trial, l load[C]) (figures, error) {
	conns, err := dialMany[C](t, l.conns)
	if err != nil {
		return nil, err
	}
	var (
		wg        sync.WaitGroup
		measuring atomic.Bool
		done      atomic.Int64
		failed    failures
		latencies = make([][]time.Duration, l.workers)
	)
	working, stop := context.WithCancel(ctx)
	for w := range l.workers {
		wg.Go(func() {
			ctx, cancel := context.WithCancel(working) // calls would contend for a shared context
			defer cancel()
			for i := 0; ctx.Err() == nil; i++ {
				if l.pace != nil {
					l.pace(ctx)
				}
				begin := time.Now()
				if err := l.op(ctx, conns[w%len(conns)], w, i); err == nil {
					done.Add(1)
					if measuring.Load() {
						latencies[w] = append(latencies[w], time.Since(begin))
					}
				} else if ctx.Err() == nil && working.Err() == nil {
					failed.add(t, err)
				}
			}
		})
	}
	if l.events == nil {
		l.events = &done
	}
	f, err := t.window(ctx, &measuring, l.events, l.beside)
	stop()
	if err != nil {
		t.closeConns() // ends calls that ignore their context
	}
	wg.Wait()
	if err != nil {
		return nil, err
	}
	if all := slices.Concat(latencies...); len(all) > 0 {
		slices.Sort(all)
		f[p50], f[p99], f[slowest] = ms(all[len(all)/2]), ms(all[len(all)*99/100]), ms(all[len(all)-1])
	}
	f[errorCount] = float64(failed.Load())
	return f, nil
}

// window waits for the warm-up, and then sets measuring for the measured time. Each of the two lasts
// until the counter has grown.
func (t *trial) window(ctx context.Context, measuring *atomic.Bool, counter *atomic.Int64, beside func(context.Context) error) (figures, error) {
	if err := errors.Join(awaitGrowth(ctx, counter, 0), sleep(ctx, t.time/5)); err != nil {
		return nil, err
	}
	before, err := t.usage()
	if err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(ctx)
	begin, first := time.Now(), counter.Load()
	measuring.Store(true)
	g.Go(func() error { return errors.Join(sleep(ctx, t.time), awaitGrowth(ctx, counter, first)) })
	if beside != nil {
		g.Go(func() error { return beside(ctx) })
	}
	if t.profiles != "" {
		g.Go(func() error { return t.profile(ctx) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	measuring.Store(false)
	n, elapsed := float64(counter.Load()-first), time.Since(begin)
	after, err := t.usage()
	return figures{
		rate:         n / elapsed.Seconds(),
		serverCPU:    1000 * ms(after.servers-before.servers) / n,
		generatorCPU: 1000 * ms(after.generator-before.generator) / n,
		memory:       after.megabytes,
	}, err
}

// awaitGrowth waits until a counter of successes is greater than n.
func awaitGrowth(ctx context.Context, counter *atomic.Int64, n int64) error {
	return await(ctx, func() error {
		if counter.Load() <= n {
			return errors.New("the load makes no progress")
		}
		return nil
	})
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }
