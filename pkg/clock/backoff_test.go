package clock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestBound(t *testing.T) {
	p := Backoff{Min: 2, Max: 15}
	for attempt, want := range []time.Duration{2, 4, 8, 15, 15} {
		if got := p.bound(attempt); got != want {
			t.Errorf("bound(%d) = %d, want %d", attempt, got, want)
		}
	}
	if got := p.bound(1 << 40); got != 15 {
		t.Errorf("bound of a late attempt = %d, want 15", got)
	}
	if got := (Backoff{}).bound(3); got != 1 {
		t.Errorf("bound of the zero policy = %d, want 1", got)
	}
}

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Backoff{Min: time.Second, Max: 3 * time.Second}
		for attempt := range 50 {
			start := time.Now()
			if err := p.Wait(context.Background(), attempt); err != nil {
				t.Fatal(err)
			}
			if d := time.Since(start); d <= 0 || d > p.bound(attempt) {
				t.Errorf("attempt %d: waited %v, want up to %v", attempt, d, p.bound(attempt))
			}
		}
	})
}

func TestSleepEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause := errors.New("cause")
		ctx, cancel := context.WithCancelCause(context.Background())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		start := time.Now()
		if err := Sleep(ctx, time.Hour); !errors.Is(err, cause) || time.Since(start) != time.Second {
			t.Errorf("Sleep returned %v after %v", err, time.Since(start))
		}
		for _, d := range []time.Duration{0, 1} {
			if err := Sleep(ctx, d); !errors.Is(err, cause) {
				t.Errorf("Sleep(%v) after the end of the context returned %v", d, err)
			}
		}
		if err := Sleep(context.Background(), 0); err != nil {
			t.Error(err)
		}
	})
}
