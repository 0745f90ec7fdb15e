package clock

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Times are in seconds. The interval is 10, and two loops share the signal.
func TestRoundsOfATicker(t *testing.T) {
	type times = []time.Duration
	for name, c := range map[string]struct {
		signals, want    times
		takes            time.Duration // each round
		busyFrom, busyTo time.Duration
		polls            bool
	}{
		"at rest":                     {want: times{10}},
		"signals are merged":          {signals: times{31, 32, 55}, want: times{10, 40, 60}},
		"a signal during a round":     {takes: 3, signals: times{11}, want: times{10, 20}},
		"work that lasts":             {signals: times{25}, busyFrom: 25, busyTo: 45, want: times{10, 30, 40, 50}},
		"work that begins in a round": {takes: 3, busyFrom: 11, busyTo: 15, want: times{10, 20}},
		"work that ends in a round":   {takes: 3, busyTo: 11, want: times{10, 20}},
		"long rounds":                 {takes: 13, polls: true, want: times{10, 30, 50, 70, 90}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 99*time.Second)
			defer cancel()
			begin, s, results := time.Now(), new(Signal), make(chan times)
			now := func() time.Duration { return time.Since(begin) / time.Second }
			changed := s.Next
			if c.polls {
				changed = nil
			}
			for _, at := range c.signals {
				time.AfterFunc(at*time.Second, s.Send)
			}
			for range 2 {
				go func() {
					var got times
					for next := Ticker(ctx, 10*time.Second, changed, func() bool { return c.busyFrom <= now() && now() < c.busyTo }); next(); {
						got = append(got, now())
						time.Sleep(c.takes * time.Second)
					}
					results <- got
				}()
			}
			for range 2 {
				if got := <-results; !slices.Equal(got, c.want) {
					t.Errorf("%s: rounds at %d, want %d", name, got, c.want)
				}
			}
		})
	}
}

func TestLateLoopIsInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Millisecond)
		begin, ctx := time.Now(), InStep(t.Context())
		time.Sleep(1300 * time.Millisecond)
		if <-Ticks(ctx, time.Second)(); time.Since(begin) != 2*time.Second {
			t.Errorf("the first tick came after %v", time.Since(begin))
		}
	})
}
