package backup

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/pkg/clock"
)

// ArchiveChoice is the decision of an operator for this cluster, and against a successor.
type ArchiveChoice struct {
	Successor uint64 // its origin
	Time      time.Time
	// Settle receives the timelines that a restore now omits, or the reason why the choice was not recorded.
	Settle func(omitted []*archive.Window, declined string)
}

// errNoQuorum delays a choice. A cluster that cannot serve must not displace the writes of its successor.
var errNoQuorum = errors.New("this cluster has no quorum")

// recordChoices records the choices of operators in the archive, until ctx ends. The member need not lead, but its
// cluster must have a quorum.
func (a *Archiver) recordChoices(ctx context.Context) {
	warnings := rate.Sometimes{Interval: repeatLog}
	for pause := time.Duration(0); clock.SleepOrWake(ctx, pause, nil); {
		c, ok := a.Place.AwaitChoice(ctx)
		if !ok {
			return
		}
		err := a.record(ctx, c)
		if pause = min(max(2*pause, minRetry), a.Policy.Review); err == nil {
			pause = 0
		} else if ctx.Err() == nil {
			if errors.Is(err, errNoQuorum) { // the command waits for the election
				pause = 2 * minRetry
			}
			warnings.Do(func() {
				a.Logger.Warn("cannot record the choice of coordd overrule in the archive yet; will retry",
					zap.String("backup-url", a.Archive.Location), zap.Error(err))
			})
		}
	}
}

// record settles a choice, or returns an error after which it must be repeated.
func (a *Archiver) record(ctx context.Context, c ArchiveChoice) error {
	if !a.hasQuorum(ctx, maxRetry) {
		return errNoQuorum
	}
	if err := a.mayWrite(ctx); err != nil {
		return err
	}
	decided := a.moment(c.Time) // a long listing does not make it late
	catalog, err := a.Archive.Load(ctx)
	if err != nil {
		return err
	}
	url := zap.String("backup-url", a.Archive.Location)
	omitted, err := catalog.Overrule(ctx, a.Place.Origin(), c.Successor, decided)
	if declined, ok := errors.AsType[archive.Declined](err); ok {
		a.Logger.Warn("the choice of coordd overrule is not recorded in the archive; see `coordd backup list`", url, zap.Error(declined))
		c.Settle(nil, declined.Error())
		return nil
	} else if err != nil {
		return err
	}
	var ends []archive.Position
	for _, w := range omitted {
		ends = append(ends, w.End())
	}
	a.Logger.Warn("recorded the choice of coordd overrule in the archive; a restore omits all writes to the later clusters",
		url, zap.Stringers("omitted-positions", ends))
	c.Settle(omitted, "")
	a.locked(func() { a.verdict.due = time.Time{} })
	clock.Wake(a.recheck)
	return nil
}
