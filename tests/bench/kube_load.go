package main

// This file sends the writes of a plane at a rate, and evaluates them.

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pacedWriters is the most writes in flight at a fixed rate. An API server allows 200.
	pacedWriters = 200 * apiServers
	// busyWriters is the number of writes in flight without a fixed rate.
	busyWriters = 250
	// objective is Kubernetes' limit for the p99 of writes.
	objective = time.Second
)

// span is the time from the planned start of a write to its response or event.
type span struct{ planned, done time.Duration }

// write is the record of one write.
type write struct {
	span
	store    *store
	revision int64 // 0 if it is unknown
	failed   bool
}

// startWrites starts writes at a rate per second. Their planned times do not depend on the responses.
// With the rate 0, each writer plans its next write when the last one ends.
//
// finish waits for all writes that were planned before its first call, and for their events. It
// returns the writes.
func (p *plane) startWrites(ctx context.Context, rate float64) (finish func() []write) {
	writers := pacedWriters
	if rate == 0 {
		writers = busyWriters
	}
	var (
		wg      sync.WaitGroup
		next    atomic.Int64
		end     time.Duration // set before ended is closed
		ended   = make(chan struct{})
		records = make([][]write, writers)
		begin   = p.now()
	)
	// due waits for the time of a write, and reports whether that is before the end.
	due := func(planned time.Duration) bool {
		if wait := planned - p.now(); wait > 0 {
			select {
			case <-time.After(wait):
			case <-ended:
			}
		}
		select {
		case <-ended:
			return planned < end
		default:
			return true
		}
	}
	for i := range writers {
		wg.Go(func() {
			ctx, cancel := context.WithCancel(ctx) // calls would contend for a shared context
			defer cancel()
			for ctx.Err() == nil {
				planned := p.now()
				if rate > 0 {
					planned = begin + time.Duration(float64(next.Add(1)-1)/rate*float64(time.Second))
				}
				if !due(planned) {
					return
				}
				s := p.stores[p.mix.pick()]
				revision, err := p.write(ctx, s, i%apiServers, planned)
				if err != nil && ctx.Err() == nil {
					p.failed.add(p.trial, err)
				}
				records[i] = append(records[i], write{span{planned, p.now()}, s, revision, err != nil})
			}
		})
	}
	return sync.OnceValue(func() []write {
		end = p.now()
		close(ended)
		wg.Wait()
		all := slices.Concat(records...)
		p.awaitCaches(ctx, all)
		return all
	})
}

// period is a part of the time of a plane.
type period struct{ from, to time.Duration }

func (d period) contains(t time.Duration) bool { return d.from <= t && t < d.to }

// latencies are sorted durations.
type latencies []time.Duration

// quantile returns the least latency that a share of them does not exceed, or 0 if there is none.
func (l latencies) quantile(q float64) time.Duration {
	if len(l) == 0 {
		return 0
	}
	return l[min(int(q*float64(len(l))), len(l)-1)]
}

// above returns the number of latencies above a limit.
func (l latencies) above(limit time.Duration) int {
	i, _ := slices.BinarySearch(l, limit+1)
	return len(l) - i
}

// of returns the latencies of the writes that were planned in d, including failed ones. It also
// returns the rate at which writes were acknowledged in d.
func (d period) of(writes []write) (l latencies, rate float64) {
	for _, w := range writes {
		if d.contains(w.planned) {
			l = append(l, w.done-w.planned)
		}
		if d.contains(w.done) && !w.failed {
			rate++
		}
	}
	slices.Sort(l)
	return l, rate / (d.to - d.from).Seconds()
}

// watchFigures adds to f the lag of the caches in d, and the number of writes that they have missed.
func (p *plane) watchFigures(f figures, d period, writes []write) {
	var lags latencies
	missed := 0
	for _, c := range p.caches {
		c.mu.Lock()
		missed += c.missed(writes)
		for _, s := range c.puts {
			if d.contains(s.planned) {
				lags = append(lags, s.done-s.planned)
			}
		}
		c.mu.Unlock()
	}
	slices.Sort(lags)
	f[watchLag], f[missedEvents] = ms(lags.quantile(.99)), float64(missed)
}
