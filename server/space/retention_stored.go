package space

import (
	"context"
	"time"
)

// aged returns the revision up to which the stored times permit a compaction of what was written before the first step.
// It returns 0 if that revision is not above the given one, or if the wall clock is not trusted.
func (c *compactor) aged(ctx context.Context, now time.Time, above int64) int64 {
	if c.policy.Period == 0 || above >= c.begun {
		return 0
	}
	tolerance := c.policy.step()
	rev := min(c.member.Aged(now.Add(-c.policy.Period-tolerance), now), c.begun)
	if rev <= above || !c.member.TrustsClock(ctx, tolerance) {
		return 0
	}
	return rev
}
