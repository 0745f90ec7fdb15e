package recipe

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/pkg/clock"
)

// retries bounds the waits between attempts.
var retries = clock.Backoff{Min: time.Millisecond, Max: 250 * time.Millisecond}

// waitChange waits for the next change of keys after a revision. It also returns if events were
// compacted, because the caller reads the keys again.
func waitChange(ctx context.Context, c *client.Client, key string, rev int64, opts ...client.WatchOption) error {
	w := c.Watch(ctx, key, append(opts, client.WithRev(rev+1))...)
	defer w.Close()
	for {
		r, err := w.Next(ctx)
		if errors.Is(err, errs.ErrCompacted) || err == nil && len(r.Events) > 0 {
			return nil
		}
		if err != nil {
			return causeOr(ctx, err)
		}
	}
}

// causeOr returns the cause of ctx if ctx has ended, unless err says that the outcome of a write is
// unknown.
func causeOr(ctx context.Context, err error) error {
	if errors.Is(err, client.ErrUnknownOutcome) {
		return err
	}
	return attempt.EndCause(ctx, err)
}

// waitAny runs functions that wait, each in a goroutine, and returns the result of the first that returns. It ends
// the context of the others, and waits for them.
func waitAny(ctx context.Context, waits ...func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan error, len(waits))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, wait := range waits {
		wg.Go(func() { results <- wait(ctx) })
	}
	return <-results
}

// deletion returns a function for waitAny, which waits until a key is deleted after a revision.
func deletion(c *client.Client, key string, rev int64) func(context.Context) error {
	return func(ctx context.Context) error { return waitChange(ctx, c, key, rev, client.WithoutPuts()) }
}

// byAge returns the options that read some of the oldest keys below a prefix, or with client.SortDescend some of the
// newest. They omit the values.
func byAge(order client.SortOrder, limit int64) []client.GetOption {
	return []client.GetOption{
		client.WithPrefix(),
		client.WithKeysOnly(),
		client.WithLimit(limit),
		client.WithSort(client.SortByCreateRevision, order),
	}
}
