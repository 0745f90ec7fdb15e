package cli

// This file tells the user what a command waits for, once the wait has become long.
//
// Code that may block calls [BeginWait] with its activity. If that is not over in time, a timer writes one line, such
// as "Still waiting for a response from m1:2379...". Only the program's main function enables these notices, so a
// command that runs within another program or a test has none. Any goroutine may call the functions.

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/keytext"
)

const (
	// terminalDelay is the time after which a person gets a notice.
	terminalDelay = 3 * time.Second
	// scriptDelay is the same without a terminal. It exceeds the default of --command-timeout, so a script reads only
	// the result or the error of an ordinary call.
	scriptDelay = 10 * time.Second
	// repeatPause is the time for which the last notice is not repeated.
	repeatPause = time.Minute
)

// notices writes the lines of one command.
type notices struct {
	out      io.Writer
	terminal bool

	// mu guards the fields below, and is held during a write. Only timers acquire it, so it never blocks the command.
	mu      sync.Mutex
	last    string
	written time.Time
}

type contextKey struct{}

// WithNotices returns a context whose long waits are reported to out.
func WithNotices(ctx context.Context, out io.Writer, terminal bool) context.Context {
	return context.WithValue(ctx, contextKey{}, &notices{out: out, terminal: terminal})
}

// WithoutNotices returns a context without notices, for work whose output shows delays itself.
func WithoutNotices(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, nil)
}

// BeginWait begins an activity, such as "listing the archive". It lasts until ctx ends or end is first called.
func BeginWait(ctx context.Context, activity string) (end func()) {
	n, ok := ctx.Value(contextKey{}).(*notices)
	if !ok {
		return func() {}
	}
	delay := scriptDelay
	if n.terminal {
		delay = terminalDelay
	}
	timer := time.AfterFunc(delay, func() {
		if ctx.Err() == nil {
			n.write(activity)
		}
	})
	return func() { timer.Stop() }
}

// BeginUsualWait is like [BeginWait] for a wait that is no sign of trouble, such as that for a lock. Only a terminal
// gets its notice, because cron mails all output of a job.
func BeginUsualWait(ctx context.Context, activity string) (end func()) {
	if !WaitOnTerminal(ctx) {
		return func() {}
	}
	return BeginWait(ctx, activity)
}

// WaitOnTerminal reports whether the notices go to a terminal.
func WaitOnTerminal(ctx context.Context) bool {
	n, ok := ctx.Value(contextKey{}).(*notices)
	return ok && n.terminal
}

func (n *notices) write(activity string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if activity == n.last && time.Since(n.written) < repeatPause {
		return
	}
	n.last = activity
	n.written = time.Now()
	fmt.Fprintf(n.out, "Still %s...\n", keytext.Printable(activity)) // There is no other place to report it.
}
