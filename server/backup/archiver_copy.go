package backup

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/archive"
)

// copyCheck is the last conclusive result of [archive.Archive.CheckCopy].
type copyCheck struct {
	at      time.Time
	refusal error
}

// checkCopy returns an error if this member belongs to a copy, and the archive to another cluster. The check lists the
// whole archive, so a permission lasts until the member stops, and a refusal for one review.
func (a *Archiver) checkCopy(ctx context.Context) error {
	var last copyCheck
	a.locked(func() { last = a.copyCheck })
	if !last.at.IsZero() && (last.refusal == nil || time.Since(last.at) < a.Policy.Review) {
		return last.refusal
	}
	own := a.Place.Copy()
	if own == nil {
		return nil
	}
	err := a.Archive.CheckCopy(ctx, a.Place.Origin(), *own)
	if err == nil || errors.As(err, new(archive.Foreign)) {
		a.locked(func() { a.copyCheck = copyCheck{time.Now(), err} })
	}
	return err
}
