package request

import (
	"context"

	"github.com/coordd/coordd/pkg/clock"
)

// lullsPerTimeout is the number of the longest lulls that fit into the timeout of a request. By default, a lull
// then lasts a second, and ends together with the pauses of other loops.
const lullsPerTimeout = 7

// lull is a time in which nothing happens that a waiting request must react to, except for its result and its context.
// One goroutine watches for everything else, on behalf of all requests. So those that get their result in time need
// no timer, and wait for only one channel that they share.
type lull struct {
	seen *appliedTerm // the progress at its beginning
	over chan struct{}
}

// lullSince returns a channel that is closed when the progress is no longer seen, when this member is withdrawn or
// stops, and long before a new request times out. It returns false if there is no such lull.
func (p *Proposer) lullSince(seen *appliedTerm) (<-chan struct{}, bool) {
	if l := p.lull.Load(); l != nil && l.seen == seen {
		return l.over, true
	}
	return nil, false
}

// RunLulls begins one lull after the other, until ctx ends. Without it, each request watches for all events itself.
func (p *Proposer) RunLulls(ctx context.Context) error {
	tick := clock.Ticks(ctx, p.Timeout/lullsPerTimeout)
	for ctx.Err() == nil {
		l, withdrawn := &lull{p.applied.Load(), make(chan struct{})}, p.Withdrawal.Wakeup()
		p.lull.Store(l)
		select {
		case <-l.seen.next:
		case <-withdrawn:
		case <-tick():
		case <-ctx.Done():
		}
		close(l.over)
	}
	return nil
}
