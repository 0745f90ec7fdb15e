package history

import (
	"fmt"
	"time"
)

// Tenure is the time in which a client has relied on an exclusive lock.
type Tenure struct {
	Grant
	// From is when the client learned that it holds the lock.
	From time.Duration
	// Until is the last time at which it could rely on that: it had not released the lock, had not been
	// told of a loss, and the promised time had not passed. After a late answer, Until is before From.
	Until time.Duration
}

// CheckTenures checks the tenures of one lock against each other, and against the lives of its owner
// keys. While a client may rely on the lock, no later client may get it, and its key must exist. The key
// also reveals a loss at a time when nobody else has asked for the lock.
func CheckTenures(lives []Life, tenures []Tenure) error {
	var wrong violations
	for _, t := range tenures {
		if loss := t.earlyLoss(lives, tenures); loss != "" {
			wrong.add("%s got the lock at %.3fs and could rely on it until %.3fs, but %s", t.Holder, t.From.Seconds(), t.Until.Seconds(), loss)
		}
	}
	return join(wrong)
}

// earlyLoss describes the evidence that the lock was lost before t.Until. It returns "" if there is none.
func (t Tenure) earlyLoss(lives []Life, tenures []Tenure) string {
	for _, next := range tenures {
		if next.Token > t.Token && next.From < t.Until {
			return fmt.Sprintf("%s became a second holder at %.3fs", next.Holder, next.From.Seconds())
		}
	}
	for _, l := range lives {
		if l.Create == t.Token && l.Delete != 0 && l.Deleted < t.Until {
			return fmt.Sprintf("its key was deleted by %.3fs", l.Deleted.Seconds())
		}
	}
	return ""
}
