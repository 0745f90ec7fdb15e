package main

import (
	"context"
	"fmt"
	"maps"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	limit "golang.org/x/time/rate"
)

// peakTime is the longest time for which sustained measures the highest rate.
const peakTime = 20 * time.Second

// Names of the figures of sustained.
const (
	highestRate       = "highest rate, operations/s"
	longestCompaction = "longest compaction, ms"
	lateCompactions   = "compactions that outlast their interval"
	middleSize        = "data in use after the middle compaction, MB"
	lastSize          = "data in use after the last compaction, MB"
)

// sustained measures the highest rate of puts, and then whether compactions keep up with half of that rate.
func sustained(ctx context.Context, t *trial) (figures, error) {
	length := t.time
	defer func() { t.time = length }()
	// The warm-up has no compactions, so it must be short. The function beside the load extends the measured time.
	t.time = min(length, peakTime)
	writers := load[conn]{workers: 512, conns: 16, op: t.putAny}
	peak, err := drive(ctx, t, writers)
	if err != nil {
		return nil, err
	}
	t.closeConns()

	var compactions figures
	limiter := limit.NewLimiter(limit.Limit(peak[rate]/2), writers.workers)
	writers.pace = func(ctx context.Context) {
		// Wait fails only at the end of the load.
		_ = limiter.Wait(ctx)
	}
	writers.beside = func(ctx context.Context) (err error) {
		compactions, err = t.compactRegularly(ctx, length)
		return err
	}
	f, err := drive(ctx, t, writers)
	if err != nil {
		return nil, err
	}
	maps.Copy(f, compactions)
	f[highestRate] = peak[rate]
	return f, nil
}

// compactRegularly removes the history before the last interval, at the end of each interval.
func (t *trial) compactRegularly(ctx context.Context, length time.Duration) (figures, error) {
	admin, err := newEtcdClient(addresses(t.nodes))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	tick := time.NewTicker(t.compaction)
	defer tick.Stop()
	earlier, err := admin.Put(ctx, "interval", "")
	if err != nil {
		return nil, err
	}
	f := figures{lateCompactions: 0}
	var sizes []float64
	for range max(1, length/t.compaction) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		now, err := admin.Put(ctx, "interval", "")
		if err != nil {
			return nil, err
		}
		begin := time.Now()
		if _, err := admin.Compact(ctx, earlier.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
			return nil, err
		}
		took := time.Since(begin)
		earlier = now
		f[longestCompaction] = max(f[longestCompaction], ms(took))
		if took > t.compaction {
			f[lateCompactions]++
		}
		size, err := largestData(ctx, admin)
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, size)
		fmt.Fprintf(t.log, "%s: compaction %d took %.1f s, and left %.0f MB\n", t.name, len(sizes), took.Seconds(), size)
	}
	f[middleSize] = sizes[len(sizes)/2]
	f[lastSize] = sizes[len(sizes)-1]
	return f, nil
}

// largestData returns the megabytes in use in the largest data file. A compaction waits only for the member that was
// called, so another member that falls behind shows in this figure.
func largestData(ctx context.Context, c *clientv3.Client) (float64, error) {
	var largest int64
	for _, endpoint := range c.Endpoints() {
		status, err := c.Status(ctx, endpoint)
		if err != nil {
			return 0, err
		}
		largest = max(largest, status.DbSizeInUse)
	}
	return float64(largest) / (1 << 20), nil
}
