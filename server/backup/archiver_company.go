package backup

import (
	"time"

	"github.com/coordd/coordd/archive"
)

const (
	// competitorReviews is the number of reviews for which a cluster that has started after its successor must run to
	// become a competitor without writes.
	competitorReviews = 10
	// awayReviews is the number of reviews without a check after which a member counts as newly started.
	awayReviews = 3
)

// company tells a cluster that runs beside its successor from old machines that boot for a moment. It uses only the
// monotonic clock. One goroutine may use it.
type company struct {
	review  time.Duration
	checked time.Time
	due     map[uint64]time.Time // when the cluster becomes a competitor of a successor
}

// competitors takes the result of each check. It returns the successors that have appeared while this cluster was
// running, or beside which it has run for long.
func (c *company) competitors(v archive.Verdict) (competitors []uint64) {
	if v.Window == nil {
		return nil
	}
	now, due := time.Now(), map[uint64]time.Time{}
	for _, successor := range v.Unopposed {
		if due[successor] = c.due[successor]; c.checked.IsZero() || now.Sub(c.checked) > awayReviews*c.review {
			due[successor] = now.Add(competitorReviews * c.review)
		}
		if !now.Before(due[successor]) {
			competitors = append(competitors, successor)
		}
	}
	c.checked = now
	c.due = due
	return competitors
}
