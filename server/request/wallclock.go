package request

// This file has the time with which a leader dates writes and the archive.
//
// A late clock would make new writes look old for ever, and a retention would remove them once that clock is corrected.
// So a member whose clock is far behind those of most voters uses their time. A clock that is ahead only keeps more
// history, and is left alone.
//
// The caller runs [WallClock.Run]. There are no locks.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// tolerance is how late a clock may be without a correction.
	tolerance = 5 * time.Second
	// interval is the time between two comparisons, and retry that after one with too few answers.
	interval, retry = time.Minute, 10 * time.Second
)

// WallClock is the wall clock of a member. Any goroutine may call Now.
type WallClock struct {
	Own      func() time.Time
	Describe func(context.Context) *coorddpb.DescribeResponse
	Logger   *zap.Logger

	borrowed atomic.Pointer[reading] // nil unless Own is late
}

// reading is the time of most voters at an instant of the monotonic clock. It stays right when Own is corrected.
type reading struct{ wall, at time.Time }

// Now returns the time of this member, or that of most voters if it is known to be later.
func (c *WallClock) Now() time.Time {
	now := c.Own()
	if r := c.borrowed.Load(); r != nil {
		return now.Add(max(r.wall.Add(time.Since(r.at)).Sub(now), 0))
	}
	return now
}

// Run compares the clocks until ctx ends. It returns nil.
func (c *WallClock) Run(ctx context.Context) error {
	for {
		pause := retry
		if c.compare(c.Describe(ctx)) {
			pause = interval
		}
		if clock.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// compare begins or ends a correction. It returns false, and changes nothing, if the silent voters would decide.
func (c *WallClock) compare(d *coorddpb.DescribeResponse) bool {
	now, own := time.Now(), c.Own().Round(0)
	var later []time.Time
	voters, silent := 0, 0
	for _, m := range d.Members {
		if m.Member.IsLearner {
			continue
		}
		voters++
		switch theirs := now.Round(0).Add(time.Duration(m.ClockOffsetMs) * time.Millisecond); {
		case m.Member.ID == d.Header.MemberId:
		case m.Report.GetUnixMs() == 0:
			silent++
		case theirs.Sub(own) > tolerance:
			later = append(later, theirs)
		}
	}
	switch quorum := voters/2 + 1; {
	case len(later) >= quorum:
		slices.SortFunc(later, time.Time.Compare)
		if agreed := later[len(later)-quorum]; c.borrowed.Swap(&reading{agreed, now}) == nil {
			c.Logger.Warn("the clock of this member is behind, so it timestamps writes with the time of most voters; correct the clock",
				zap.Duration("late-by", agreed.Sub(own).Round(time.Second)))
		}
	case len(later)+silent >= quorum:
		return false
	default:
		c.borrowed.Store(nil)
	}
	return true
}
