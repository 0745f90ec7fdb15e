package space

import (
	"slices"
	"time"
)

// samples records which revision was current at which time, oldest first. It contains one sample
// before the last time that was passed to before, and all later ones.
type samples []sample

type sample struct {
	at  time.Time
	rev int64
}

func (s *samples) add(at time.Time, rev int64) { *s = append(*s, sample{at, rev}) }

// before returns the newest revision that was recorded at t or earlier, or 0 if there is none. It
// deletes the samples before that one, so t must not decrease between calls.
func (s *samples) before(t time.Time) int64 {
	later := slices.IndexFunc(*s, func(x sample) bool { return x.at.After(t) })
	if later < 0 {
		later = len(*s)
	}
	if later == 0 {
		return 0
	}
	*s = slices.Delete(*s, 0, later-1)
	return (*s)[0].rev
}
