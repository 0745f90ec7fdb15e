package backup

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/archive"
)

// calmReviews is the number of reviews without a fault after which the earlier faults count no more. It also limits the
// pause between two cures.
const calmReviews = 60

// cures has the recent faults that call for a new snapshot. It outlasts a session, and uses only the monotonic clock.
type cures struct {
	// found is the time of the last fault.
	found time.Time
	// next is the earliest time for another snapshot, and pause the wait after that one.
	next  time.Time
	pause time.Duration
	// lostAfter is the position of the newest snapshot at the last loss, or zero.
	lostAfter archive.Position
	// recurred is the last loss that has followed the cure of another one, or nil.
	recurred error
}

// calm returns the time without a fault after which the earlier ones count no more.
func (a *Archiver) calm() time.Duration { return calmReviews * a.Policy.Review }

// cure makes a snapshot due, unless the last ones have not helped and are too recent. loss is the reason, or nil if
// nothing is lost.
func (s *session) cure(was progress, loss error) {
	now, due := time.Now(), false
	s.locked(func() {
		if s.snapshot != was.snapshot { // the fault was found before the last cure
			return
		}
		c := &s.cures
		if now.Sub(c.found) >= s.calm() {
			*c = cures{}
		}
		c.found = now
		if loss != nil {
			if c.lostAfter != (archive.Position{}) && c.lostAfter != was.snapshot.At {
				c.recurred = loss
			}
			c.lostAfter = was.snapshot.At
		}
		if due = !now.Before(c.next); due {
			c.next = now.Add(c.pause)
			c.pause = min(max(2*c.pause, s.Policy.Review), s.calm())
		}
	})
	if due {
		s.renew(was, loss)
	}
}

// recurringLoss returns an error while a good check proves little, because the store has lost objects again after a
// cure.
func (a *Archiver) recurringLoss() error {
	var c cures
	a.locked(func() { c = a.cures })
	if c.recurred == nil || time.Since(c.found) >= a.calm() {
		return nil
	}
	return fmt.Errorf("the archive has lost objects repeatedly, and counts as working only after %v without a loss: "+
		"find what deletes, damages or hides them (docs/backup.md#settings-of-the-bucket); the last loss: %w", a.calm(), c.recurred)
}
