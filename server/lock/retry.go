package lock

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/clock"
)

// retries bounds the waits between attempts while the cluster has no leader.
var retries = clock.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// transient reports whether err can go away by itself: the cluster has no leader, changes it, or is
// overloaded.
func transient(err error) bool {
	return errors.Is(err, errs.ErrNotPrimaryLessor) || errors.Is(err, errs.ErrTooManyRequests) ||
		errs.KindOf(err) == errs.Unavailable && !errors.Is(err, errs.ErrStopped)
}

// retry calls f until it returns nil or an error that is not transient. It returns the cause of ctx
// if ctx ends first. No error is transient after the hub was closed, when the member has stopped.
func (s *Service) retry(ctx context.Context, f func(context.Context) error) error {
	for attempt := 0; ; attempt++ {
		err := f(ctx)
		if err == nil || !transient(err) || s.hub.Closed() {
			return err
		}
		if cause := retries.Wait(ctx, attempt); cause != nil {
			return cause
		}
	}
}
