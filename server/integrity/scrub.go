package integrity

// This file finds damage in the parts of the data file that nobody reads. It compares the whole file with the
// checksum that the file contains: once a day, and after a start that has not read all rows.
//
// The backend records what it finds, as it does for each read. The [Repairer] acts on that.
//
// A member stops if it cannot tell which keys are damaged, or cannot write its file.

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/server/applyloop"
)

// Scrubber verifies the data file of a member. Any goroutine may call its methods.
type Scrubber struct {
	Data      *applyloop.State
	Intervals ScrubIntervals
	Pacer     *pace.Pacer
	Logger    *zap.Logger
}

// ScrubIntervals say when a Scrubber works.
type ScrubIntervals struct {
	// Check is the time between two checks for work. The default is 1 s.
	Check time.Duration
	// Scrub is the time between two scrubs of a data file. The default is 24 h.
	Scrub time.Duration
	// Pause is the least time between any two scrubs, also after a failed one. The default is 1 min.
	Pause time.Duration
}

// Run scrubs the data file whenever that is due, until ctx ends. A damaged file that still serves is also scrubbed
// after each compaction, which may have removed the damaged rows.
func (s *Scrubber) Run(ctx context.Context) error {
	var last applyloop.File // the last one that was verified
	var compacted string    // its last finished compaction before that
	var at, tried time.Time // of that verification, and of the last scrub
	tick := time.NewTicker(cmp.Or(s.Intervals.Check, time.Second))
	defer tick.Stop()
	for period := cmp.Or(s.Intervals.Scrub, 24*time.Hour); ; {
		changed := s.Data.Changed()
		file, finished := s.Data.File(), compacted
		if file != last && file.Swept() {
			last, at = file, time.Now()
		}
		if file.Damage() != nil {
			value, _ := file.Get(backend.BucketMeta, []byte(backend.MetaFinishedCompactRev))
			finished = string(value)
		}
		due := file != last || finished != compacted || time.Since(at) >= period
		repairing := file.Damage() != nil && s.Data.Trusted() != nil
		if due && !repairing && time.Since(tried) >= cmp.Or(s.Intervals.Pause, time.Minute) {
			err := s.Scrub(ctx, file)
			tried = time.Now()
			if err == nil || errors.Is(err, backend.ErrChanged) {
				last, compacted, at = file, finished, tried
			} else if ctx.Err() == nil && s.Data.File() == file && file.Damage() == nil {
				s.Logger.Warn("failed to verify the data file; will retry", zap.Error(err))
			}
		}
		if !due && file.Damage() == nil {
			select {
			case <-changed:
			case <-time.After(period - time.Since(at)):
			case <-ctx.Done():
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// Scrub verifies a data file now. Its errors are those of [backend.Snapshot.Verify].
func (s *Scrubber) Scrub(ctx context.Context, file applyloop.File) error {
	if err := file.CheckLeaves(file.Background(ctx)); err != nil { // Image would check without pauses
		return err
	}
	image, err := file.Image()
	if err != nil {
		return err
	}
	defer func() { _ = image.Close() }() // only read
	return image.Verify(ctx, backend.Sweep{Pace: s.Pacer.Hook(ctx)})
}
