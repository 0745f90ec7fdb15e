package backend

import (
	"math"

	"golang.org/x/sys/unix"
)

// addressLimit returns the limit for the address space of the process, in bytes. It reports false if there is none.
func addressLimit() (limit int64, ok bool) {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_AS, &r); err != nil || r.Cur > math.MaxInt64 {
		return 0, false
	}
	return int64(r.Cur), true
}
