package splitbrain

import (
	"maps"
	"sync"
	"time"
)

// maxCallers limits the addresses of callers that a member asks.
const maxCallers = 64

// minRounds is the number of rounds that ask a caller before it is forgotten. An accepted caller calls only once, and
// this process may have been frozen since then, or during a round.
const minRounds = 2

// caller is an address that a calling member has given as its own.
type caller struct {
	accepted, verified bool // see answer.Accepted and answer.Verified
	seen               time.Time
	// rounds is the number of rounds that have begun since the last call.
	rounds int
}

// callers is the set of recent callers.
type callers struct {
	mu    sync.Mutex
	byURL map[string]caller
}

// add records a call, and reports whether the address is new. If the set is full, it drops the address.
func (c *callers) add(url string, accepted, verified bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, known := c.byURL[url]
	if !known && len(c.byURL) >= maxCallers {
		return false
	}
	if c.byURL == nil {
		c.byURL = map[string]caller{}
	}
	c.byURL[url] = caller{accepted: accepted || old.accepted, verified: verified || old.verified, seen: time.Now()}
	return !known
}

// beginRound forgets the callers that were not seen for the given time and for minRounds, and returns the others.
func (c *callers) beginRound(age time.Duration) map[string]caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byURL, func(_ string, x caller) bool { return x.rounds >= minRounds && time.Since(x.seen) > age })
	for url, x := range c.byURL {
		x.rounds++
		c.byURL[url] = x
	}
	return maps.Clone(c.byURL)
}

// all returns the callers.
func (c *callers) all() map[string]caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byURL)
}
