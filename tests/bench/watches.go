package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

func fanout(ctx context.Context, t *trial) (figures, error) {
	return watched(ctx, t, 1000, 1000, func(int) (string, string) { return prefix, prefixEnd })
}

func watchMany(ctx context.Context, t *trial) (figures, error) {
	return watched(ctx, t, fewKeys, 1, func(i int) (string, string) { return key(i), "" })
}

// watched measures puts that each cause perPut events. The puts are at most 64 ahead of the events.
func watched(ctx context.Context, t *trial, watchers int, perPut int64, keys func(i int) (from, to string)) (figures, error) {
	const conns, ahead = 50, 64
	var (
		receivers     sync.WaitGroup
		creators      errgroup.Group
		events, acked atomic.Int64
	)
	defer receivers.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	all := make([]v3Conn, conns)
	for i := range all {
		var err error
		if all[i], err = dial[v3Conn](t, t.nodes[i%len(t.nodes)]); err != nil {
			return nil, err
		}
	}
	creators.SetLimit(conns)
	for i := range watchers {
		creators.Go(func() error {
			from, to := keys(i)
			next, err := all[i%conns].watch(ctx, from, to)
			if err != nil {
				return err
			}
			receivers.Go(func() {
				n, err := next()
				for ; err == nil; n, err = next() {
					events.Add(int64(n))
				}
				if ctx.Err() == nil {
					t.abort(fmt.Errorf("%s: a watcher has ended: %w", t.name, err))
				}
			})
			return nil
		})
	}
	if err := creators.Wait(); err != nil {
		return nil, err
	}
	f, err := drive(ctx, t, load[conn]{
		workers: 8, conns: 1, events: &events,
		pace: func(ctx context.Context) {
			for (acked.Load()-ahead)*perPut > events.Load() && ctx.Err() == nil {
				time.Sleep(time.Millisecond)
			}
		},
		op: func(ctx context.Context, c conn, _, _ int) error {
			err := c.put(ctx, anyKey(), t.value)
			if err == nil {
				acked.Add(1)
			}
			return err
		},
	})
	if err != nil {
		return nil, err
	}
	if err := awaitGrowth(ctx, &events, acked.Load()*perPut-1); err != nil {
		return nil, fmt.Errorf("events of acknowledged puts are missing: %w", err)
	}
	return f, nil
}
