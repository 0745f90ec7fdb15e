//go:build unix

package group_test

import (
	"context"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/pkg/clock"
)

// awaitShares waits for even shares. Unlike uneven, it takes no time for each shard.
func (w *world) awaitShares(count int, all ...*process) {
	testbed.Until(w.t, "even shares", func() bool {
		return w.running(all[len(all)-1]) >= count/len(all) && w.running(all[0]) >= count/len(all) && w.running(all...) == count
	})
}

// joins lets a third instance join and leave in each iteration. measure calls its argument for the join.
func (w *world) joins(b *testing.B, count int, f func(context.Context, int) error, measure func(join func())) {
	first, second, c := w.serve(w.Client(), count, f), w.serve(w.Client(), count, f), w.Client()
	for b.Loop() {
		w.awaitShares(count, first, second)
		var third *process
		measure(func() {
			third = w.serve(c, count, f)
			w.awaitShares(count, first, second, third)
		})
		third.stop()
		<-third.done
	}
}

// BenchmarkJoin measures the processor time of the instances and of one member, with idle shards.
func BenchmarkJoin(b *testing.B) {
	used := func() float64 {
		var u syscall.Rusage
		must.OK(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e6
	}
	each := map[int]float64{}
	for _, count := range []int{1000, 10_000} {
		b.Run(strconv.Itoa(count), func(b *testing.B) {
			var sum float64
			newWorld(b, 1).joins(b, count, idle, func(join func()) {
				before := used()
				join()
				sum += used() - before
			})
			each[count] = sum / float64(b.N)
			b.ReportMetric(each[count], "cpu-ms/join")
			b.ReportMetric(each[count]/each[1000], "ratio")
		})
	}
}

// BenchmarkBusyJoin measures the longest time from the end of a shard's context to its next start. Each of 10,000
// shards writes once a second, to one member that syncs its files.
func BenchmarkBusyJoin(b *testing.B) {
	const count = 10_000
	w := newWorld(b, 1, func(cfg *embed.Config) { cfg.UnsafeNoFsync = false })
	c := w.Client()
	var stopped [count]time.Time // guarded by w.mu, like idled
	var idled, worst, took time.Duration
	w.joins(b, count, func(ctx context.Context, shard int) error {
		w.locked(func() { idled = max(idled, time.Since(stopped[shard])) })
		for ctx.Err() == nil {
			next := time.Now().Add(time.Second)
			_, _ = c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut(strconv.Itoa(shard), "")).Commit() // only load
			_ = clock.Sleep(ctx, time.Until(next))
		}
		w.locked(func() { stopped[shard] = time.Now() })
		return nil
	}, func(join func()) {
		w.locked(func() { idled = 0 })
		begin := time.Now()
		join()
		took += time.Since(begin)
		w.locked(func() { worst = max(worst, idled) })
	})
	b.ReportMetric(took.Seconds()*1000/float64(b.N), "ms/join")
	b.ReportMetric(worst.Seconds()*1000, "max-idle-ms")
}
