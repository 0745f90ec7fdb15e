package backup

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// looksPerReview is how often the leader looks for successors in the time between two checks. A copy at its
	// addresses holds back a cluster that has crashed before it could see the copy.
	looksPerReview = 12
	// idleLooksPerReview is that number for the leader of an idle cluster, since a bucket charges for each look.
	idleLooksPerReview = 3
)

// ArchivePlace is the place of the member in its cluster, see package splitbrain.
type ArchivePlace interface {
	// Origin returns the origin of the member's data, also before its log is applied, or 0.
	Origin() uint64
	// Addresses returns those of this member and of the voters, as texts that are equal only for the same place.
	Addresses() []string
	// Copy describes the cluster if it is a copy, or returns nil.
	Copy() *archive.Copy
	// Noted receives the successors of the cluster. The first call ends the member's wait for the archive.
	Noted([]archive.Successor)
	// AwaitChoice returns the choice that is not settled yet. It waits for one, and reports false when ctx ends.
	AwaitChoice(ctx context.Context) (ArchiveChoice, bool)
}

// watchSuccessors tells the Place which successors the archive shows, until ctx ends.
func (a *Archiver) watchSuccessors(ctx context.Context) {
	often, warnings := a.Policy.Review/looksPerReview, rate.Sometimes{Interval: time.Hour}
	var found []archive.Successor
	var last activity
	for {
		s, err := a.succession(ctx)
		if err == nil {
			found = s.Successors(a.Place.Origin(), a.Place.Addresses())
		}
		a.Place.Noted(found)
		term, _ := a.Member.Leadership()
		if err == nil && term != 0 {
			err = a.noteAddresses(ctx, s)
		}
		if err == nil && slices.ContainsFunc(found, func(s archive.Successor) bool { return !s.Outlived }) && a.hasQuorum(ctx, often) {
			err = s.Outlive(ctx, a.Place.Origin())
		}
		a.locked(func() { a.listable = err == nil })
		if err != nil && ctx.Err() == nil {
			warnings.Do(func() {
				a.Logger.Warn("cannot find out whether a restored cluster has taken the place of this one; will retry",
					zap.String("backup-url", a.Archive.Location), zap.Error(err))
			})
		}
		switch {
		case err != nil || slices.ContainsFunc(found, func(s archive.Successor) bool { return s.Here }):
			last.at = time.Now()
			clock.SleepOrWake(ctx, often, a.elected)
		case term != 0:
			a.pauseAsLeader(ctx, &last)
		default:
			clock.SleepOrWake(ctx, a.Policy.Review, a.elected)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// activity is the last sign that a cluster is not idle: a new term or entry, a failed look, or a successor at its
// addresses.
type activity struct {
	at            time.Time
	term, applied uint64
}

// pauseAsLeader waits until the leader's next look is due, and updates last. The leader skips looks only after a whole
// review without activity. So each write is followed by a look as soon as in a busy cluster.
func (a *Archiver) pauseAsLeader(ctx context.Context, last *activity) {
	for range looksPerReview / idleLooksPerReview {
		if !clock.SleepOrWake(ctx, a.Policy.Review/looksPerReview, a.elected) {
			return
		}
		term, _ := a.Member.Leadership()
		if applied := a.Member.AppliedIndex(); term != last.term || applied != last.applied {
			*last = activity{time.Now(), term, applied}
		}
		if time.Since(last.at) < a.Policy.Review {
			return
		}
	}
}

// succession lists the archive. A member without data has no successor, so it does not wait for that.
func (a *Archiver) succession(ctx context.Context) (archive.Succession, error) {
	if a.Place.Origin() == 0 {
		a.Place.Noted(nil)
	}
	if err := a.Archive.CheckVolume(ctx); err != nil {
		return archive.Succession{}, err
	}
	return a.Archive.Succession(ctx)
}

// noteAddresses records the addresses of a cluster that has begun with the data of another.
func (a *Archiver) noteAddresses(ctx context.Context, s archive.Succession) error {
	origin, parent := a.Member.Origins()
	if origin == 0 || parent == 0 || parent == origin || a.Withhold != nil {
		return nil
	}
	if a.checkCopy(ctx) != nil {
		// The session reports why.
		return nil
	}
	return s.NoteAddresses(ctx, origin, parent, a.Place.Addresses())
}

func (a *Archiver) hasQuorum(ctx context.Context, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return a.Member.CatchUp(ctx) == nil
}

// LookOnceMore lets a leader that stops outlive the successors that it has not seen yet. It cannot ask for a quorum,
// since the others may stop, too. It does not wait for an archive that has failed.
func (a *Archiver) LookOnceMore(ctx context.Context) {
	var listable bool
	a.locked(func() { listable = a.listable })
	if term, _ := a.Member.Leadership(); term == 0 || !listable {
		return
	}
	if s, err := a.succession(ctx); err == nil {
		_ = s.Outlive(ctx, a.Place.Origin()) // a failure is like a crash
	}
}
