package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns for how long the machine has been suspended since it was started. The result
// may be too small by the time between the two readings.
//
// Both clocks count the same ticks, but CLOCK_UPTIME_RAW stops during sleep, like Go's monotonic clock.
func suspended() time.Duration {
	var total, awake unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &total) != nil || unix.ClockGettime(unix.CLOCK_UPTIME_RAW, &awake) != nil {
		return 0
	}
	return time.Duration(total.Nano() - awake.Nano())
}
