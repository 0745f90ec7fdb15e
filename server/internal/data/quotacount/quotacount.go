// Package quotacount decides when the bytes below the prefixes with a quota are counted, and replicates the results.
//
// A count reads the stored versions of the keys. It becomes due when a quota is created, and after a compaction, which
// frees an unknown number of bytes. Package internal/tables/quota does the arithmetic.
//
// # Invariants
//
//   - Only the leader begins a count, and it runs one at a time.
//   - A result takes effect only through the log, so all members refuse the same writes.
//   - A Counter has no state. A count stays due in the replicated table until its result is applied, so it is repeated
//     after a failure or a change of the leader.
//
// # Goroutines and locks
//
// One goroutine runs [Counter.Run], beside the apply loop. Any goroutine may call [Counter.Await]. There is no lock.
package quotacount

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/pkg/backoff"
)

const (
	// countCheck is the interval at which the leader looks whether a count of quotas is due.
	countCheck = 100 * time.Millisecond
	// countTimeout is how long a call waits for the count that it has made due. That is enough for small stores.
	countTimeout = time.Second
	// countPause is the pause after a count that has failed.
	countPause = 5 * time.Second
)

// Counter runs the counts that are due. All fields are required.
type Counter struct {
	Due     func() bool            // reports whether a count is due
	Leads   func() bool            // reports whether this member is the leader
	Changed func() <-chan struct{} // returns a channel that is closed when a count may have become due
	// Count reads the data, and returns the requests that store the results.
	Count func(ctx context.Context) ([]*requestpb.QuotaCountRequest, error)
	// Propose replicates a request with the rights of a member.
	Propose func(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error)
	Logger  *zap.Logger
}

// Await waits a short time for the end of the counts that are due, but at most half of the time that ctx has left.
func (c *Counter) Await(ctx context.Context) {
	timeout := countTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	for end := time.Now().Add(timeout); c.Due() && time.Now().Before(end); {
		if backoff.Sleep(ctx, countCheck/10) != nil {
			return
		}
	}
}

// Run counts the bytes of quotas while this member leads, until ctx ends.
func (c *Counter) Run(ctx context.Context) error {
	for next := wakeup.Ticker(ctx, countCheck, c.Changed, c.Due); next(); {
		if !c.Due() || !c.Leads() {
			continue
		}
		err := c.countOnce(ctx)
		passing := func(e error) bool { return errors.Is(err, e) }
		if err != nil &&
			ctx.Err() == nil &&
			!slices.ContainsFunc([]error{errs.ErrFutureRev, errs.ErrCompacted, errs.ErrStopped}, passing) {
			c.Logger.Warn("failed to count the bytes of quotas; they include compacted history until the next attempt succeeds", zap.Error(err))
			_ = backoff.Sleep(ctx, countPause) // the loop ends with ctx
		}
	}
	return nil
}

func (c *Counter) countOnce(ctx context.Context) error {
	begin := time.Now()
	requests, err := c.Count(ctx)
	for _, r := range requests {
		if err == nil {
			_, err = c.Propose(ctx, &requestpb.InternalRaftRequest{QuotaCount: r})
		}
	}
	if err == nil {
		c.Logger.Info("counted the bytes of quotas", zap.Duration("took", time.Since(begin)))
	}
	return err
}
