package interrupt

import (
	"context"
	"sync/atomic"
	"time"
)

// Limit is the time in which an interrupted command must end. Time under [Postpone] does not count.
const Limit = 15 * time.Second

// postponedKey is the key of a context's *atomic.Int32, which counts the active calls of Postpone.
type postponedKey struct{}

// WithLimit returns the context for a command. It calls overdue when [Limit] has passed after the end of ctx.
func WithLimit(ctx context.Context, overdue func()) context.Context {
	postponed := new(atomic.Int32)
	context.AfterFunc(ctx, func() {
		for left := Limit; left > 0; {
			time.Sleep(time.Second)
			if postponed.Load() == 0 {
				left -= time.Second
			}
		}
		overdue()
	})
	return context.WithValue(ctx, postponedKey{}, postponed)
}

// Postpone stops the clock of [WithLimit] until resume is called. It does nothing if ctx has no limit.
func Postpone(ctx context.Context) (resume func()) {
	postponed, ok := ctx.Value(postponedKey{}).(*atomic.Int32)
	if !ok {
		return func() {}
	}
	postponed.Add(1)
	return func() { postponed.Add(-1) }
}
