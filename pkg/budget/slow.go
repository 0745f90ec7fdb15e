package budget

import (
	"slices"
	"time"
)

const (
	// readTimeout is the time that a client has to read the next part of a response.
	readTimeout = 10 * time.Second
	// readRate is the number of bytes per second that a client must read of a response while other
	// clients wait for memory. The time before readTimeout does not count.
	readRate = 1 << 20
)

// slow returns functions that disconnect the slowest readers. They free the memory for one more
// call, or a little more. The caller holds b.mu.
func (b *Budget) slow(now time.Time) (disconnect []func()) {
	var shares []*Share
	for s := range b.sending {
		if s.client.Disconnect != nil && b.tooSlow(s, now) {
			shares = append(shares, s)
		}
	}
	slices.SortFunc(shares, func(a, b *Share) int { return a.progress.Compare(b.progress) })
	freed := int64(0)
	for _, s := range shares {
		if freed >= b.call {
			break
		}
		freed += s.held.Load()
		delete(b.sending, s) // disconnect once
		disconnect = append(disconnect, s.client.Disconnect)
	}
	b.stats.Disconnected += int64(len(disconnect))
	return disconnect
}

// tooSlow reports whether the client of a response must give way to waiting calls. The package
// comment states the rules. The caller holds b.mu.
func (b *Budget) tooSlow(s *Share, now time.Time) bool {
	a := b.accounts[s.client.Key]
	if b.starved == nil && (a == nil || len(a.waiting) == 0) {
		return false // no call waits for this memory
	}
	if now.Sub(s.progress) >= readTimeout {
		return true
	}
	read := s.size - s.held.Load()
	expected := int64((now.Sub(s.complete) - readTimeout).Seconds() * readRate)
	return b.starved != nil && b.starved != a && read < expected
}
