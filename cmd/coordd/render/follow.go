package render

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/cmd/coordd/probe"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// The pause after a failed update doubles from firstRetry to lastRetry.
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
)

// Once does one update.
func (r *Renderer) Once(ctx context.Context, c *client.Client) error {
	view := cache.New(c, r.config.Prefix, cache.History(1))
	defer view.Close()
	keys, err := view.Present(ctx, r.config.Prefix, client.WithPrefix())
	if err != nil {
		return err
	}
	return r.update(ctx, keys)
}

// Follow updates the files now and after changes, until ctx ends. It returns earlier only if the cluster refuses the
// first read, which shows wrong credentials or a wrong prefix. It reports all other failures, and tries again.
func (r *Renderer) Follow(ctx context.Context, c *client.Client) error {
	failures := failureLog{r: r}
	for started := false; ; {
		view := cache.New(c, r.config.Prefix, cache.History(1))
		err := r.followView(ctx, c, view, &failures)
		started = started || view.Revision() > 0
		if !started || ctx.Err() != nil {
			return err
		}
		if errors.Is(err, cache.ErrClosed) {
			continue
		}
		if err := clock.Sleep(ctx, failures.record(errors.Join(unreadable(err), r.reloadIfDue(ctx)))); err != nil {
			return err
		}
	}
}

// followView updates the files until ctx or the view ends. It closes the view.
func (r *Renderer) followView(ctx context.Context, c *client.Client, view *cache.Cache, failures *failureLog) error {
	defer view.Close()
	note := func(event string) { r.note("%s", event) }
	warn := func(err error) { r.warn(unreadable(err)) }
	defer probe.Start(ctx, c, view, r.config.Prefix, note, warn)()
	for {
		keys, err := view.Present(ctx, r.config.Prefix, client.WithPrefix())
		if err != nil {
			return err
		}
		err = r.update(ctx, keys)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := r.awaitChange(ctx, view, keys.Revision, failures.record(err)); err != nil {
			return err
		}
	}
}

// awaitChange waits for a change after a revision, and then for the rest of its burst. If retry is not 0, it waits no
// longer than that for the change.
func (r *Renderer) awaitChange(ctx context.Context, view *cache.Cache, rev int64, retry time.Duration) error {
	w, err := view.Watch(rev+1, r.config.Prefix, client.WithPrefix())
	if err != nil {
		return err
	}
	limited := ctx
	if retry > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, retry)
		defer cancel()
	}
	// A compaction means that there were more changes than the view remembers.
	if _, err := w.Next(limited); err != nil && !errors.Is(err, errs.ErrCompacted) && limited.Err() == nil {
		return err
	}
	// The random part keeps the machines of a fleet from reloading at the same moment.
	return clock.Sleep(ctx, r.config.Wait-rand.N(r.config.Wait/2+1))
}

// unreadable returns the report of a failure to read the keys.
func unreadable(err error) error {
	return fmt.Errorf("cannot read the keys, so the files stay as they are: %w", err)
}

// failureLog reports a series of failed updates, without repeating itself.
type failureLog struct {
	r     *Renderer
	last  string
	pause time.Duration
}

// record takes the result of an update. It returns the pause before the next attempt, or 0 after a success.
func (l *failureLog) record(err error) time.Duration {
	if err == nil {
		if l.pause > 0 {
			l.r.note("the files are up to date again")
		}
		*l = failureLog{r: l.r}
		return 0
	}
	if text := err.Error(); text != l.last {
		l.r.warn(err)
		l.last = text
	}
	l.pause = min(max(2*l.pause, firstRetry), lastRetry)
	return l.pause
}
