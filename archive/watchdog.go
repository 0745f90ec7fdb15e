package archive

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/coordd/coordd/pkg/vfs"
)

// StallTimeout is the time for which a store may make no progress with a request.
const StallTimeout = 30 * time.Second

var errSilent = fmt.Errorf("the store has made no progress for %v", StallTimeout)

type watchdogKey struct{}

// newWatchdog returns a watchdog that ends a request after [StallTimeout] without progress.
func newWatchdog(ctx context.Context) *vfs.Watchdog {
	w := vfs.StartWatchdog(ctx, errSilent, func(quiet time.Duration) bool { return quiet >= StallTimeout })
	w.Ctx = context.WithValue(w.Ctx, watchdogKey{}, w)
	return w
}

// Progress records that the call of a [Store] with this context has advanced without a result, as
// with an empty page of a listing. The next step may take [StallTimeout] and the extra time.
func Progress(ctx context.Context, extra time.Duration) {
	if w, ok := ctx.Value(watchdogKey{}).(*vfs.Watchdog); ok && ctx.Err() == nil {
		w.Feed(extra)
	}
}

// upload is data for the store. The time that their source takes does not count.
type upload struct {
	io.Reader
	dog *vfs.Watchdog
}

func (u upload) Read(p []byte) (int, error) {
	u.dog.Pause()
	defer u.dog.Feed(0)
	return u.Reader.Read(p)
}
