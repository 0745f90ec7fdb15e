package embed

import (
	"context"
	"sync"
)

// beginSetup lets the functions of Config.Handlers and Config.Services use the store while Start waits for them. Their
// calls continue when the member is ready, and fail when ctx or the member ends. Call end when the functions have
// returned. Further calls of end have no effect.
func (n *Node) beginSetup(ctx context.Context) (end func()) {
	if n.cfg.Services == nil && len(n.cfg.Handlers) == 0 {
		return func() {}
	}
	returned := make(chan struct{})
	var watcher sync.WaitGroup
	watcher.Go(func() { n.watchSetup(ctx, returned) })
	return sync.OnceFunc(func() {
		close(returned)
		watcher.Wait()
		n.front.waitFor(n.member.Waiting)
	})
}

// watchSetup is the goroutine of beginSetup.
func (n *Node) watchSetup(ctx context.Context, returned <-chan struct{}) {
	ready := n.member.Ready()
	for {
		select {
		case <-ready:
			ready = nil
			n.front.waitFor(func() string { return "a function of Config.Services or Config.Handlers has not returned" })
			n.front.makeUsable()
		case <-ctx.Done():
			n.disconnect()
			return
		case <-n.member.Ending():
			n.disconnect()
			return
		case <-returned:
			return
		}
	}
}
