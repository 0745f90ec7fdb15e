package lock

import (
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/protocol"
)

// The bounds of the warnings about data in queues.
const (
	warningPeriod = time.Minute // each key is logged once in this time
	maxWarnings   = 100         // in one period
	maxLoggedKey  = 512         // bytes
)

// isData reports whether k exists, and is neither an owner key nor a guard.
func (k *queueKey) isData() bool {
	if k == nil {
		return false
	}
	_, contends := protocol.LockName(k.kv.GetKey(), k.kv.GetLease())
	return !contends
}

// warnIfBlocked logs a warning if a call waits in a queue whose first key is data. The caller holds s.mu.
func (s *Service) warnIfBlocked(c *queueCopy) {
	first := c.queue.first()
	if !first.isData() {
		return
	}
	for _, subs := range c.subs {
		if sub := subs[len(subs)-1]; !sub.held && !sub.deleted {
			s.warnOfData(c.name, first)
			return
		}
	}
}

// warnOfData logs that a key blocks a lock, within the bounds. The caller holds s.mu.
func (s *Service) warnOfData(name string, k *queueKey) {
	if now := s.now(); s.warned == nil || now.Sub(s.warnedSince) >= warningPeriod {
		s.warned = map[string]bool{}
		s.warnedSince = now
	}
	key := string(k.kv.Key[:min(len(k.kv.Key), maxLoggedKey)])
	if !s.warned[key] && len(s.warned) < maxWarnings {
		s.warned[key] = true
		s.lg.Warn("a key is data, but blocks a lock or an election: use a name that has no keys below it",
			zap.String("key", key), zap.String("lock", name[:min(len(name), maxLoggedKey)]))
	}
}
