package health

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/pkg/vfs"
)

type slowFS struct{ vfs.FS }

func (slowFS) Remove(string) error {
	time.Sleep(3 * time.Second)
	return nil
}

// A watchdog that rests finds a hang at the first look after the limit.
func TestHangAfterRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &WatchedDisk{Limit: 2 * time.Second}
		w := &DiskWatchdog{
			Disks: []*WatchedDisk{d}, Interval: 100 * time.Millisecond, Logger: zap.NewNop(),
			Relieve: func(context.Context) (bool, bool) { return false, false },
		}
		go func() { _ = w.Run(t.Context()) }() // returns nil
		time.Sleep(time.Minute + 50*time.Millisecond)
		go func() { _ = d.FS(slowFS{}).Remove("f") }() // likewise
		for i, pause := range []time.Duration{2049 * time.Millisecond, 2 * time.Millisecond, time.Minute} {
			time.Sleep(pause)
			if why, _ := w.Hanging(); (why != "") != (i == 1) {
				t.Errorf("after pause %d: %q", i, why)
			}
		}
	})
}

// A disk that is always busy does not hang. One that hangs is logged once, and relief follows the other members.
func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.ErrorLevel)
		var others atomic.Bool
		d := &WatchedDisk{Name: "disk a", Limit: 2 * time.Second}
		w := &DiskWatchdog{
			Disks: []*WatchedDisk{{Name: "disk b"}, d}, Interval: 100 * time.Millisecond, Logger: zap.New(core),
			Relieve: func(context.Context) (bool, bool) { return others.Load(), true },
		}
		go func() { _ = w.Run(t.Context()) }() // returns nil
		write := func(takes time.Duration) { _ = d.Do(func() error { time.Sleep(takes); return nil }) }
		after := func(wait time.Duration, hangs, relieved bool) {
			t.Helper()
			time.Sleep(wait)
			if why, got := w.Hanging(); strings.HasPrefix(why, "disk a hangs") != hangs || got != relieved {
				t.Errorf("%q, relieved: %v", why, got)
			}
		}
		for range 10 {
			go write(1800 * time.Millisecond)
			after(time.Second, false, false)
		}
		go write(time.Minute)
		after(2300*time.Millisecond, true, false)
		for _, serve := range []bool{true, false, true} {
			others.Store(serve)
			write(0)
			after(time.Second, true, serve)
		}
		after(time.Minute, false, false)
		if logs.Len() != 1 {
			t.Errorf("the log contains %v", logs.All())
		}
	})
}

// The disk hangs from 2.1 s on, and the others serve from 3.05 s on.
func TestBeginningOfRelief(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		write, want time.Duration // want is 0 for never
		fit         bool
	}{
		"by a fit member":              {write: 9000 * ms, fit: true, want: 3050 * ms},
		"by another one":               {write: 9000 * ms, want: 5050 * ms},
		"the stall ends later here":    {write: 4000 * ms},
		"the stall ends between looks": {write: 3020 * ms, fit: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, begin := &WatchedDisk{Limit: 2 * time.Second}, time.Now()
			w := &DiskWatchdog{Disks: []*WatchedDisk{d}, Interval: 100 * ms, Logger: zap.NewNop(), Relieve: func(context.Context) (bool, bool) {
				time.Sleep(3050*ms - time.Since(begin))
				return true, c.fit
			}}
			go func() { _ = w.Run(t.Context()) }() // returns nil
			go func() { _ = d.Do(func() error { time.Sleep(c.write); return nil }) }()
			var got time.Duration
			for ; time.Since(begin) < 11*time.Second; time.Sleep(10 * ms) {
				synctest.Wait()
				if _, relieved := w.Hanging(); relieved && got == 0 {
					got = time.Since(begin)
				}
			}
			if got != c.want || !w.Steady() {
				t.Errorf("%s: relieved after %v, steady at the end: %t", name, got, w.Steady())
			}
		})
	}
}
