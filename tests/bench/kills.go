package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	counters = 32 // number of workers
	// countTimeout is the deadline of a put. It is far longer than an election.
	countTimeout = 30 * time.Second
)

// kills lets each worker put a key of its own while members are killed. Then it compares the
// versions of the keys with the acknowledged puts.
func kills(ctx context.Context, t *trial) (figures, error) {
	conns, err := dialMany[conn](t, 8)
	if err != nil {
		return nil, err
	}
	var (
		wg             sync.WaitGroup
		stop           atomic.Bool
		total, unknown atomic.Int64
		failed         failures
		acked          = make([]int64, counters)
	)
	counter := func(w int) string { return fmt.Sprintf("/count-%d-%d", t.round, w) } // new in each round
	for w := range acked {
		wg.Go(func() {
			for c := conns[w%len(conns)]; !stop.Load() && ctx.Err() == nil; {
				call, cancel := context.WithTimeout(ctx, countTimeout)
				err := c.put(call, counter(w), t.value)
				cancel()
				if err == nil {
					acked[w]++
					total.Add(1)
					continue
				}
				failed.add(t, err)
				if c.unknown(err) {
					unknown.Add(1)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	leaders, err := t.killRandom(ctx, &total)
	stop.Store(true) // cancelling the puts in flight would make their outcome unknown
	wg.Wait()
	if err != nil {
		return nil, err
	}
	f := figures{
		leaderKills: float64(leaders), ackedPuts: float64(total.Load()),
		failedPuts: float64(failed.Load()), unknownPuts: float64(unknown.Load()),
	}
	for w, n := range acked {
		var version int64
		if err := await(ctx, func() (err error) {
			call, cancel := context.WithTimeout(ctx, countTimeout)
			defer cancel()
			version, err = conns[0].get(call, counter(w), false)
			return err
		}); err != nil {
			return nil, err
		}
		// Two sums, so that a lost put of one key does not hide a repeated put of another.
		f[surplus] += float64(max(0, version-n))
		f[deficit] += float64(max(0, n-version))
	}
	return f, nil
}

// killRandom kills and restarts one member at a time, and returns how many of them were the leader.
// A member stays down until the others have acknowledged puts.
func (t *trial) killRandom(ctx context.Context, acked *atomic.Int64) (leaders int, err error) {
	random := rand.New(rand.NewPCG(uint64(t.round), 0)) // the same choices for all systems of a round
	t.cold = t.warm / 10
	for range t.kills {
		if err := errors.Join(awaitGrowth(ctx, acked, acked.Load()), sleep(ctx, time.Duration(100+random.IntN(400))*time.Millisecond)); err != nil {
			return 0, err
		}
		members, err := t.leaderFirst(ctx)
		if err != nil {
			return 0, err
		}
		i := random.IntN(len(members))
		if i == 0 {
			leaders++
		}
		if err := members[i].end(ctx, syscall.SIGKILL); err != nil {
			return 0, err
		}
		// Each worker may still get one answer from before the kill.
		if err := awaitGrowth(ctx, acked, acked.Load()+counters); err != nil {
			return 0, err
		}
		if err := t.start(ctx, members[i]); err != nil {
			return 0, err
		}
	}
	return leaders, nil
}
