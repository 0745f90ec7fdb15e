package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/clock"
)

// LagProbe finds out whether a replica keeps up. Messages of the leader cannot show that, because they may have waited
// on the way for any time. So it times linearizable reads. The zero value does not lag.
type LagProbe struct{ lagging atomic.Bool }

// Lagging reports whether the last read has failed, or has taken too long. Any goroutine may call it.
func (p *LagProbe) Lagging() bool { return p.lagging.Load() }

// Run calls read with a time limit and pauses for as long, until ctx ends. After a failure, it reads again sooner.
func (p *LagProbe) Run(ctx context.Context, limit time.Duration, read func(context.Context) error) {
	for pause := limit; clock.Sleep(ctx, pause) == nil; {
		limited, cancel := context.WithTimeout(ctx, limit)
		err := read(limited)
		cancel()
		p.lagging.Store(err != nil)
		if pause = limit; err != nil {
			pause /= 20
		}
	}
}
