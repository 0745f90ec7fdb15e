// Package probe tells a command when its cache of a prefix may be stale. The cache cannot do that, because a watch is
// silent during an outage, and after the revision of the cluster has fallen.
//
// This package is not a supported API: programs should use client or embed.
package probe

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// firstPause is the time before the first probe, in which the cache can report wrong credentials.
	firstPause = time.Second
	// interval is the pause between two probes, and the time limit of each.
	interval = 5 * time.Second
)

// Start probes the cluster until stop is called. It calls warn at the start of each outage, and note at its end.
//
// If the cluster was replaced by one with a lower revision, the watch would miss all changes up to the old revision. So
// the probe then closes the view, whose users get [cache.ErrClosed] and must create another one.
func Start(ctx context.Context, c *client.Client, view *cache.Cache, prefix string, note func(string), warn func(error)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx, c, view, prefix, note, warn) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// run probes the cluster until ctx ends, or until it has closed the view.
func run(ctx context.Context, c *client.Client, view *cache.Cache, prefix string, note func(string), warn func(error)) {
	lost := false
	for pause := firstPause; clock.Sleep(ctx, pause) == nil; pause = interval {
		seen := view.Revision()
		limited, cancel := context.WithTimeout(ctx, interval)
		now, err := c.Get(limited, prefix+"\x00", client.WithCountOnly())
		cancel()
		switch {
		case ctx.Err() != nil, errors.Is(err, errs.ErrPermissionDenied): // The view reports a refusal.
		case err != nil && !lost:
			warn(err)
			lost = true
		case err == nil && now.Header.Revision < seen:
			note(fmt.Sprintf("the revision of the cluster has fallen from %d to %d; reading all keys again", seen, now.Header.Revision))
			view.Close()
			return
		case err == nil && lost:
			note("the cluster responds again")
			lost = false
		}
	}
}
