package archive

import (
	"context"
	"fmt"
	"io"
	"time"
)

// Patience is the time for which a store may make no progress with a request.
const Patience = 30 * time.Second

var errSilent = fmt.Errorf("the store has made no progress for %v", Patience)

// watchdog ends a request that makes no progress.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

type watchdogKey struct{}

func newWatchdog(ctx context.Context) *watchdog {
	w := new(watchdog)
	w.ctx, w.cancel = context.WithCancelCause(context.WithValue(ctx, watchdogKey{}, w))
	w.timer = time.AfterFunc(Patience, func() { w.cancel(errSilent) })
	return w
}

// Progress records that the call of a [Store] with this context has advanced without a result, as
// with an empty page of a listing. The next step may take [Patience] and the extra time.
func Progress(ctx context.Context, extra time.Duration) {
	if w, ok := ctx.Value(watchdogKey{}).(*watchdog); ok && ctx.Err() == nil {
		w.timer.Reset(Patience + extra)
	}
}

func (w *watchdog) feed() { w.timer.Reset(Patience) }

// pause stops the watchdog until the next feed, for time that the store does not cause.
func (w *watchdog) pause() { w.timer.Stop() }

// end stops the watchdog, and returns the error of its request.
func (w *watchdog) end(err error) error {
	if w.pause(); err != nil && context.Cause(w.ctx) == errSilent {
		err = errSilent
	}
	w.cancel(nil)
	return err
}

// upload is data for the store. The time that their source takes does not count.
type upload struct {
	io.Reader
	dog *watchdog
}

func (u upload) Read(p []byte) (int, error) {
	u.dog.pause()
	defer u.dog.feed()
	return u.Reader.Read(p)
}
