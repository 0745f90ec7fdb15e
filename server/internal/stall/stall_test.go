package stall

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// A disk that is always busy does not hang. One that hangs is logged once, and relief follows the other members.
func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.ErrorLevel)
		var others atomic.Bool
		d := &Disk{Name: "disk a", Limit: 2 * time.Second}
		g := &Guard{
			Disks: []*Disk{{Name: "disk b"}, d}, Interval: 100 * time.Millisecond, Logger: zap.New(core),
			Relieve: func(context.Context) bool { return others.Load() },
		}
		go func() { _ = g.Run(t.Context()) }() // returns nil
		write := func(takes time.Duration) { _ = d.Do(func() error { time.Sleep(takes); return nil }) }
		after := func(wait time.Duration, hangs, relieved bool) {
			t.Helper()
			time.Sleep(wait)
			if why, got := g.Hanging(); strings.HasPrefix(why, "disk a hangs") != hangs || got != relieved {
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
