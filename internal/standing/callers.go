package standing

import (
	"maps"
	"sync"
	"time"
)

// maxCallers limits the addresses of callers that a member asks.
const maxCallers = 64

// caller is an address that a calling member has given as its own.
type caller struct {
	accepted, verified bool // see answer
	seen               time.Time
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

// recent forgets the callers that were not seen for the given time, and returns the others.
func (c *callers) recent(age time.Duration) map[string]caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byURL, func(_ string, x caller) bool { return time.Since(x.seen) > age })
	return maps.Clone(c.byURL)
}
