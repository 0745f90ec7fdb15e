package schedule

import (
	"context"
	"time"
)

// Pauses divides a long computation into short parts with pauses between them. So other goroutines
// and processes need not wait for a processor for long. The zero value is ready to use.
//
// Deprecated: Pauses ignores the WAL. Pace a sweep with the context from Background of a backend.Backend.
type Pauses struct {
	// Longest is the longest pause, or 0 for no limit. On a busy machine, a part takes long because it waits for a
	// processor itself, and the pause after it would take even longer.
	Longest time.Duration

	// begin is the time at which the current part began.
	begin time.Time
}

const (
	// part is the duration of a part of a computation.
	part = time.Millisecond
	// pauseRatio is the duration of a pause, in durations of the part before it.
	pauseRatio = 2
)

// Check pauses if the current part is over. A computation must call it several times per millisecond. It
// returns early when ctx ends.
func (p *Pauses) Check(ctx context.Context) {
	now := time.Now()
	if p.begin.IsZero() {
		p.begin = now
	}
	took := now.Sub(p.begin)
	if took < part {
		return
	}
	pause := pauseRatio * took
	if p.Longest > 0 {
		pause = min(pause, p.Longest)
	}
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
	p.begin = time.Now()
}
