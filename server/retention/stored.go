package retention

import (
	"context"
	"time"
)

// Dated has optional methods of a [Member] whose revisions have stored times.
type Dated interface {
	// Aged returns a revision up to which all were written before t, or 0. Times after now are wrong.
	Aged(t, now time.Time) int64
	// TrustsClock reports whether the wall clocks of most members are that close to this one. The only voter has nobody
	// to ask, and trusts its clock if space is getting short.
	TrustsClock(ctx context.Context, within time.Duration) bool
}

// aged returns the revision up to which the stored times permit a compaction of what was written before the first step.
// It returns 0 if that revision is not above the given one, or if the wall clock is not trusted.
func (c *compactor) aged(ctx context.Context, now time.Time, above int64) int64 {
	m, ok := c.member.(Dated)
	if !ok || c.policy.Period == 0 || above >= c.begun {
		return 0
	}
	tolerance := c.policy.step()
	rev := min(m.Aged(now.Add(-c.policy.Period-tolerance), now), c.begun)
	if rev <= above || !m.TrustsClock(ctx, tolerance) {
		return 0
	}
	return rev
}
