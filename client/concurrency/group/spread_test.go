package group_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFewestShardsMove(t *testing.T) {
	testenv.SkipLong(t)
	for _, x := range []struct{ shards, instances int }{{1, 2}, {16, 2}, {16, 3}, {16, 6}, {1000, 20}} {
		t.Run(fmt.Sprint(x.shards, " on ", x.instances), func(t *testing.T) {
			virtual(t, func(t *testing.T, w *world) {
				var all []*process
				for range x.instances {
					all = append(all, w.serve(w.c, x.shards, idle))
				}
				w.settle(x.shards, all...)
				all = append(all, w.serve(w.c, x.shards, idle))
				if moved, want := w.settle(x.shards, all...), x.shards/len(all); moved != want {
					t.Errorf("a new instance has moved %d shards, want %d", moved, want)
				}
				var want int
				w.locked(func() { want = len(all[0].shards) })
				all[0].stop()
				if moved := w.settle(x.shards, all[1:]...); moved != want {
					t.Errorf("a stop has moved %d shards, want %d", moved, want)
				}
				w.wantNoWrites()
			})
		})
	}
}

// BenchmarkHandOver adds an instance to 20 with 1,000 shards, and stops the oldest one. The three
// members sync their files, and are connected in memory.
func BenchmarkHandOver(b *testing.B) {
	const shards = 1000
	w := newWorld(b, 3, func(cfg *embed.Config) { cfg.UnsafeNoFsync = false })
	var all []*process
	settle := func() float64 {
		begin := time.Now()
		testbed.Eventually(b, "even shares", func() error { return w.uneven(shards, all...) })
		return time.Since(begin).Seconds() * 1000
	}
	for range 20 {
		all = append(all, w.serve(w.Client(), shards, idle))
		settle()
	}
	var join, stop, worst, moved float64
	for b.Loop() {
		w.moved()
		all = append(all, w.serve(w.Client(), shards, idle))
		join += settle()
		moved += float64(w.moved())
		all[0].stop()
		all = all[1:]
		took := settle()
		stop, worst = stop+took, max(worst, took)
	}
	b.ReportMetric(moved/float64(b.N), "moved/join")
	b.ReportMetric(join/float64(b.N), "ms/join")
	b.ReportMetric(stop/float64(b.N), "ms/stop")
	b.ReportMetric(worst, "max-ms/stop")
}
