package ctl

import (
	"context"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/mvcc/timeline"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/spelling"
	"github.com/coordd/coordd/protocol/errcode"
)

// byLeaderClock returns what a time such as "1h ago" means by the leader's clock, which dates the writes. It warns if
// that clock differs from this machine's, or if a namespace hides it. If the clocks agree, or the leader's is unknown,
// it returns at.Time.
func (s *settings) byLeaderClock(ctx context.Context, c *client.Client, p *cli.Printer, at *cli.TimeFlag) time.Time {
	if !at.Relative() {
		return at.Time
	}
	// Describe waits for a member that hangs, which must not use up the time of the command.
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout/2)
	defer cancel()
	d, err := c.Describe(ctx, "")
	if errcode.Is(err, advice.NotInNamespace) {
		p.Note("Warning: a namespace hides the leader's clock, so --at counts from the clock of this machine, unchecked. " +
			"If that clock may be wrong, write the time with its date.")
	}
	if err != nil {
		return at.Time
	}
	now, known := doctor.LeaderTime([]doctor.Answer{{Description: d}})
	if !known || time.Since(now).Abs() <= timeline.Skew {
		return at.Time
	}
	t := at.From(now)
	if !t.Equal(at.Time) {
		p.Note("Warning: the clocks of this machine and of the leader differ. --at means %s here, and %s at the leader. "+
			"Correct the wrong clock, or write the time with its date.",
			at.Time.Format(spelling.TimeLayout), t.Format(spelling.TimeLayout))
	}
	return t
}
