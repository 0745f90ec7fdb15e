package gateway

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/peer"
)

// untilGone returns a context that also ends when the client has closed its connection. net/http
// notices that only while the client has sent nothing after its request. Without this, one more byte
// would keep a call that waits for a lock until the member stops. The address of the client in ctx
// must have a method HungUp, otherwise only the parent ends the context.
func untilGone(ctx context.Context, every time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, end
	}
	conn, ok := p.Addr.(interface{ HungUp() bool })
	if !ok {
		return ctx, end
	}
	var mu sync.Mutex // guards timer
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(every, func() {
		if conn.HungUp() {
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
