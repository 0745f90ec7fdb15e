package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// lines receives each write.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestNotices(t *testing.T) {
	silent := func(ctx context.Context, activity string) func() { return BeginWait(WithoutNotices(ctx), activity) }
	canceled := func(ctx context.Context, activity string) func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return BeginWait(ctx, activity)
	}
	for name, c := range map[string]struct {
		begin    func(context.Context, string) func()
		terminal bool
		lasts    time.Duration
		want     int
	}{
		"short":                 {BeginWait, true, 2 * time.Second, 0},
		"long":                  {BeginWait, true, 4 * time.Second, 1},
		"repeated much later":   {BeginWait, true, time.Hour, 2},
		"timeout in a script":   {BeginWait, false, 6 * time.Second, 0},
		"long in a script":      {BeginWait, false, 11 * time.Second, 1},
		"usual":                 {BeginUsualWait, true, 4 * time.Second, 1},
		"usual in a script":     {BeginUsualWait, false, time.Hour, 0},
		"silent":                {silent, true, time.Hour, 0},
		"after the context end": {canceled, true, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			out := make(lines, 10)
			ctx := WithNotices(t.Context(), out, c.terminal)
			for range 2 {
				end := c.begin(ctx, "waiting for m1")
				time.Sleep(c.lasts)
				end()
			}
			time.Sleep(time.Hour)
			if got := len(out); got != c.want || got > 0 && <-out != "Still waiting for m1...\n" {
				t.Errorf("%s: got %d notices, want %d with the activity", name, got, c.want)
			}
		})
	}
}
