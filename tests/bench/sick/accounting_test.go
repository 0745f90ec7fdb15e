package main

import (
	"context"
	"maps"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// fakeConn is a client whose calls take a time that depends on their start.
type fakeConn struct {
	conn
	latency func() time.Duration
	seen    func([]byte)
}

func (c fakeConn) get(ctx context.Context, _ string) error {
	sleep(ctx, c.latency())
	return ctx.Err()
}

func (c fakeConn) put(ctx context.Context, key, value string) error {
	err := c.get(ctx, key)
	if err == nil {
		c.seen([]byte(value))
	}
	return err
}

// fakeSession gets every lock at once.
type fakeSession struct {
	session
	done  chan struct{}
	owner bool
}

func (s fakeSession) Done() <-chan struct{}      { return s.done }
func (fakeSession) Lock(context.Context) error   { return nil }
func (fakeSession) Unlock(context.Context) error { return nil }
func (s fakeSession) owns(context.Context) bool  { return s.owner }

func TestGroupCountsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := trial{WarmUp: 3 * time.Second, Span: 20 * time.Second}.nextWindow()
		// The keys are the seconds since the start. The first one is in the warm-up.
		start, latencies := time.Now(), map[int]time.Duration{0: time.Hour, 5: time.Hour, 9: slowCall + 1, 15: slowCall}
		ended := make(chan struct{})
		close(ended)
		in := &instance{session: fakeSession{done: ended}}
		in.conn = fakeConn{seen: in.seen, latency: func() time.Duration {
			return max(time.Millisecond, latencies[int(time.Since(start).Seconds())])
		}}
		want := figures{lost: 2, lastBad: 6.98, failed: 100, lastFailed: 2.98, stale: 1.02, lostLeases: 1, rate: 95}
		if got := (group{in}).run(t.Context(), w); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestLockFigures(t *testing.T) {
	between := func(a, b int64) window { return window{time.Unix(a, 0), time.Unix(b, 0)} }
	for name, c := range map[string]struct {
		holds           []window
		pause, overlaps float64
	}{
		"never held":          {nil, 20, 0},
		"pause at the start":  {[]window{between(1, 2), between(17, 30)}, 7, 0},
		"pause in the middle": {[]window{between(15, 29), between(10, 11), between(11, 12)}, 3, 0},
		"pause past the end":  {[]window{between(9, 25), between(40, 41)}, 5, 0},
		"two inside another":  {[]window{between(10, 30), between(11, 12), between(20, 21)}, 0, 2},
	} {
		got := (&contest{holds: c.holds}).figures(between(10, 30))
		if want := (figures{lockPause: c.pause, twoHolders: c.overlaps}); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestOnlyConfirmedHoldersCount(t *testing.T) {
	for confirmed, want := range map[bool]float64{true: 1, false: 0} {
		t.Run(strconv.FormatBool(confirmed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var c contest
				go c.holdOnce(t.Context(), fakeSession{owner: true})
				c.holdOnce(t.Context(), fakeSession{owner: confirmed})
				synctest.Wait()
				if got := c.figures(window{})[twoHolders]; got != want {
					t.Errorf("got %v overlaps, want %v", got, want)
				}
			})
		})
	}
}

func TestCheckFlushes(t *testing.T) {
	reading := func(all, quick float64) metrics { return metrics{flushesMetric: all, quickFlushesMetric: quick} }
	if err := checkFlushes(reading(50, 50), reading(90, 51)); err != nil {
		t.Error(err)
	}
	for _, after := range []metrics{reading(90, 52), reading(50, 50), {flushesMetric: 90}} {
		if checkFlushes(reading(50, 50), after) == nil {
			t.Errorf("%v counts as a slow disk", after)
		}
	}
}
