//go:build !linux && !darwin

package clock

import "time"

// suspended returns 0: here Go's monotonic clock goes on during a suspend, or the system has no
// clock that does.
func suspended() time.Duration { return 0 }
