// Package scrub finds data that have changed on the disk of this member since they were written. It reads the whole
// data file and compares it with the checksum that the file contains. It does so after the start, once a day, and while
// the file is sent to another member. So wrong data cannot spread. The receiver reads all data when it opens the file,
// which counts as its first scrub.
//
// If the data have changed, it raises the alarm CORRUPT for this member. Package repair then replaces them. Without
// a healthy majority there is no alarm, because nobody has better data. The member continues, and reports the
// damage in its log and its status.
//
// The cluster decides about the alarm. Until then, the member serves nobody if a majority seems to remain without it.
package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/internal/replica"
)

// Scrubber verifies the data file of a member. Any goroutine may call its methods.
type Scrubber struct {
	Data      *replica.State
	Propose   func(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error)
	Intervals Intervals
	Pacer     *pace.Pacer
	Logger    *zap.Logger

	lasting atomic.Pointer[lasting] // the last one, or nil
}

// Intervals say when a Scrubber works.
type Intervals struct {
	Check time.Duration // between two checks whether there is work; 0 = 1 s
	Scrub time.Duration // between two scrubs of a data file; 0 = 24 h
	Pause time.Duration // at least between any two scrubs, also after a failed one; 0 = 1 min
}

func (i Intervals) scrub() time.Duration { return cmp.Or(i.Scrub, 24*time.Hour) }

// lasting is damage that no majority could repair.
type lasting struct {
	replica.Damage
	at time.Time
}

// Run scrubs the data file whenever that is due, until ctx ends.
func (s *Scrubber) Run(ctx context.Context) error {
	var last replica.File      // the last one without an error
	var at, tried time.Time    // of the last scrub without an error, and of the last one
	var logged *replica.Damage // the last one that could not be reported
	pause := cmp.Or(s.Intervals.Pause, time.Minute)
	tick := time.NewTicker(cmp.Or(s.Intervals.Check, time.Second))
	defer tick.Stop()
	for {
		file := s.Data.File()
		if file != last && file.Summed() {
			last, at = file, time.Now()
		}
		if d := s.Data.Suspected(); d != nil {
			err := s.accuse(ctx, d) // tried again after an error
			if d.Stopped && errors.Is(err, d.Err) {
				return fmt.Errorf("server: %w; no majority of other members can replace the data: restore the cluster from a backup", err)
			}
			if err != nil && !errors.Is(err, errs.ErrDiverged) && ctx.Err() == nil && d != logged {
				logged = d
				s.Logger.Error("could not report the damage to the cluster; will retry. If members are down, start them",
					zap.Error(err))
			}
		} else if s.Data.Trusted() == nil && (file != last || time.Since(at) >= s.Intervals.scrub()) && time.Since(tried) >= pause {
			err := s.Scrub(ctx, file)
			tried = time.Now()
			if err == nil {
				last, at = file, tried
			} else if ctx.Err() == nil && s.Data.File() == file {
				s.Logger.Warn("failed to verify the data file; will retry", zap.Error(err))
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// Scrub verifies a data file now. Its errors are those of Verify.
func (s *Scrubber) Scrub(ctx context.Context, file replica.File) error {
	if err := file.CheckLeaves(file.Background(ctx)); err != nil { // Image would check without pauses
		return err
	}
	image, err := file.Image()
	if err != nil {
		return err
	}
	defer func() { _ = image.Close() }() // only read
	begun := time.Now()
	return s.judge(ctx, file, begun, image.VerifyWith(ctx, backend.Sweep{Pace: s.Pacer.Hook(ctx)}))
}

// Verify verifies an image of a data file. After damage it returns an error if this member is going to be
// repaired, or if the cluster cannot decide about that now.
func (s *Scrubber) Verify(ctx context.Context, file replica.File, image *backend.Snapshot) error {
	begun := time.Now()
	return s.judge(ctx, file, begun, image.VerifyWith(ctx, backend.Sweep{}))
}

// VerifyOnWrite makes image.WriteTo verify the image while it writes. If Verify would return an error, WriteTo
// returns that error instead of writing the last bytes. ctx must last until then.
func (s *Scrubber) VerifyOnWrite(ctx context.Context, file replica.File, image *backend.Snapshot) {
	begun := time.Now()
	image.VerifyOnWrite(ctx, backend.Sweep{}, func(damage error) error { return s.judge(ctx, file, begun, damage) })
}

// judge returns the result of Verify for the result of a verification, which has begun at the given time.
func (s *Scrubber) judge(ctx context.Context, file replica.File, begun time.Time, err error) error {
	known := s.lasting.Load()
	if err == nil && known != nil && !known.at.After(begun) { // the disk could not be read for a while
		s.lasting.CompareAndSwap(known, nil)
	}
	if !errors.Is(err, backend.ErrChanged) {
		return err
	}
	if s.Data.File() != file {
		return err // the data were replaced meanwhile, and the new ones may be right
	}
	if known != nil && known.File == file && time.Since(known.at) < s.Intervals.scrub() {
		return nil
	}
	d := &replica.Damage{File: file, Err: err}
	s.Data.Suspect(d)
	s.Logger.Error("the data file of this member has changed on the disk; raising the alarm CORRUPT for it", zap.Error(err))
	return s.accuse(ctx, d)
}

// accuse raises the alarm CORRUPT for this member because of damage in its data. It returns an error if there is an
// alarm now, or if the cluster cannot decide about that.
func (s *Scrubber) accuse(ctx context.Context, d *replica.Damage) error {
	if _, diverged := s.Data.Alarms().Diverged(s.Data.ID()); diverged { // by an earlier call, or by the leader
		s.Data.Settle(d)
		return errs.ErrDiverged
	}
	_, err := s.Propose(auth.AsMember(ctx), &requestpb.InternalRaftRequest{
		Divergence: &requestpb.DivergenceRequest{Member: s.Data.ID(), Until: max(s.Data.AppliedIndex(), 1)},
	})
	if err != nil {
		return err
	}
	s.Data.Settle(d)
	_, diverged := s.Data.Alarms().Diverged(s.Data.ID())
	switch {
	case diverged || s.Data.File() != d.File: // the data may have been replaced meanwhile
		return errs.ErrDiverged
	case d.Stopped:
		return d.Err
	}
	err = fmt.Errorf("%w; no majority of other members can replace the data: restore the cluster from a backup that is older than the damage", d.Err)
	s.lasting.Store(&lasting{replica.Damage{File: d.File, Err: err}, time.Now()}) // tomorrow there may be a majority
	s.Logger.Error("cannot repair the data of this member", zap.Error(err))
	return nil
}

// Unrepaired returns the damage in the data of this member that cannot be repaired, or not yet, or nil.
func (s *Scrubber) Unrepaired() error {
	if d := s.Data.Suspected(); d != nil {
		return fmt.Errorf("%w; this member serves no clients until a majority of members has raised the alarm CORRUPT for it", d.Err)
	}
	if d := s.lasting.Load(); d != nil && d.File == s.Data.File() {
		return d.Err
	}
	return nil
}
