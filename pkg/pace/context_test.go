package pace

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

func TestBackground(t *testing.T) {
	const ms, steps = time.Millisecond, 100
	for name, x := range map[string]struct {
		step, flush, timeout, want time.Duration
		hurry, urgent              bool
	}{
		"a third of a processor": {step: ms, want: 300 * ms},
		"slow steps":             {step: 10 * ms, want: 1200 * ms},
		"delayed WAL":            {step: 10 * ms, flush: time.Second, want: 2000 * ms},
		"near deadline":          {step: ms, timeout: 120 * ms, want: 120 * ms},
		"the committer waits":    {step: ms, flush: time.Second, hurry: true, want: 100 * ms},
		"urgent caller":          {step: ms, flush: time.Second, urgent: true, want: 100 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(x.timeout, time.Hour)+ms)
			defer cancel()
			if x.urgent {
				ctx = Urgent(ctx)
			}
			p, begin := new(Pacer), time.Now()
			for range memory {
				p.Flushed(ms)
			}
			if ctx = p.Background(ctx); x.hurry {
				defer p.Hurry()()
			}
			for range steps {
				<-time.After(x.step)
				p.Flushed(x.flush)
				must.OK(t, Yield(ctx))
			}
			if took := time.Since(begin); took != x.want {
				t.Errorf("%s: took %v, want %v", name, took, x.want)
			}
			if cancel(); Yield(ctx) == nil {
				t.Errorf("%s: outlasts its context", name)
			}
		})
	}
}

func TestShortSweepsLetThePacerLearn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		must.OK(t, Yield(p.Background(t.Context())))
		if p.Flushed(time.Millisecond); !p.Settled(1) {
			t.Error("the flush does not count as usual")
		}
	})
}
