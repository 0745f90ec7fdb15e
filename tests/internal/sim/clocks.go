package sim

// This file gives the machines of an operator wall clocks that are wrong.

import (
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// wallClock is the clock of one machine. It dates the writes of its member, its snapshots, and its rebuilds.
type wallClock struct {
	// ahead is its error in nanoseconds.
	ahead atomic.Int64
}

func (c *wallClock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// hasWrongClocks reports whether the machines of a seed get wrong clocks, which holds for one seed in three.
func hasWrongClocks(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 41)).IntN(3) == 0
}

// drawClock sets the clock of a machine anew, if the drill has wrong clocks. One in three is right. The others are
// ahead or behind by between a second and several years, and each order of magnitude is equally likely.
func (u *innocent) drawClock(h *host) {
	if !u.wrongClocks {
		return
	}
	size := time.Duration(math.Pow(years.Seconds(), u.rng.Float64()) * float64(time.Second))
	ahead := size * time.Duration(u.rng.IntN(3)-1)
	u.timeline.add("fault", "the clock of %s is off by %v", h.name, ahead)
	h.clock.ahead.Store(int64(ahead))
}
