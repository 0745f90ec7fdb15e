package cli

// This file and interrupt_writer.go make sure that a signal ends a command, whatever the command waits for.
//
// A signal only ends the command's context, so that the command can release its lock or remove its temporary files.
// But a system call on a pipe or a terminal does not notice the end of a context. There are two remedies:
//
//   - [InterruptibleWriter] abandons a write that blocks. The command gets an error, and still cleans up.
//   - [WithInterruptLimit] reports a command that does not end in time, for example because it reads a hanging file.
//     The program then removes only its temporary copies of data. Work that needs longer, and has its own limits, calls
//     [PostponeInterrupt].
//
// An abandoned write keeps its goroutine until the program ends. Each InterruptibleWriter has at most one.

import (
	"context"
	"sync/atomic"
	"time"
)

// InterruptLimit is the time in which an interrupted command must end. Time under [PostponeInterrupt] does not count.
const InterruptLimit = 15 * time.Second

// postponedKey is the key of a context's *atomic.Int32, which counts the active calls of PostponeInterrupt.
type postponedKey struct{}

// WithInterruptLimit returns the context for a command. It calls overdue when [InterruptLimit] has passed after the end
// of ctx.
func WithInterruptLimit(ctx context.Context, overdue func()) context.Context {
	postponed := new(atomic.Int32)
	context.AfterFunc(ctx, func() {
		for left := InterruptLimit; left > 0; {
			time.Sleep(time.Second)
			if postponed.Load() == 0 {
				left -= time.Second
			}
		}
		overdue()
	})
	return context.WithValue(ctx, postponedKey{}, postponed)
}

// PostponeInterrupt stops the clock of [WithInterruptLimit] until resume is called. It does nothing if ctx has no
// limit.
func PostponeInterrupt(ctx context.Context) (resume func()) {
	postponed, ok := ctx.Value(postponedKey{}).(*atomic.Int32)
	if !ok {
		return func() {}
	}
	postponed.Add(1)
	return func() { postponed.Add(-1) }
}
