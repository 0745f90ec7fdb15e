package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// untilGone returns a context that also ends when the client has closed its connection. net/http
// notices that only while the client has sent nothing after its request. Without this, one more byte
// would keep a call that waits for a lock until the member stops. If ctx has no connection, only the
// parent ends the context.
func untilGone(ctx context.Context, every time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	conn := clientConn(ctx)
	if conn == nil {
		return ctx, end
	}
	var mu sync.Mutex // guards timer
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(every, func() {
		if transport.HungUp(conn) {
			end()
		}
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			timer.Reset(every)
		}
	})
	return ctx, func() {
		end()
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
	}
}
