package server

import "time"

// lullsPerTimeout is the number of the longest lulls that fit into the timeout of a request.
const lullsPerTimeout = 8

// lull is a time in which nothing happens that a waiting request must react to, except for its result and its context.
// One goroutine watches for everything else, on behalf of all requests. So those that get their result in time need
// no timer, and wait for only one channel that they share.
type lull struct {
	seen *appliedTerm // the progress at its beginning
	over chan struct{}
}

// lullSince returns a channel that is closed when the progress is no longer seen, when this member is withdrawn or
// stops, and long before a new request times out.
func (p *proposer) lullSince(seen *appliedTerm) <-chan struct{} {
	if seen != p.applied.Load() {
		return seen.next
	}
	if l := p.lull.Load(); l != nil && l.seen == seen {
		return l.over
	}
	l, withdrawn := &lull{seen, make(chan struct{})}, p.withdrawal.Wakeup()
	p.lull.Store(l)
	go func() {
		select {
		case <-seen.next:
		case <-withdrawn:
		case <-p.ending:
		case <-time.After(p.timeout / lullsPerTimeout):
		}
		p.lull.CompareAndSwap(l, nil)
		close(l.over)
	}()
	return l.over
}
