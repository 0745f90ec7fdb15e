package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/coordd/coordd/internal/tables/timeline"
)

// Period is a part of the history of a cluster without a gap. It has a base or a log.
//
// Its Logs may be runs, so readers use [Archive.Logs]. One goroutine at a time may pass it to an [Archive].
type Period struct {
	Bases []Base // ascending
	Logs  []Log  // ascending; each continues the one before it, and may repeat some of its entries
	Spare []Log  // further logs, whose entries are in Logs or before them
	Fork  bool   // another period of the origin contradicts this one

	written  write           // result of lastWrite; zero until it is known
	unfolded map[Log]*Period // the objects of the runs that were listed last
	stale    bool            // Has has found that a log has vanished
}

// First returns the index after which the logs begin.
func (p *Period) First() uint64 {
	if len(p.Logs) == 0 {
		return p.Bases[0].At.Index
	}
	return p.Logs[0].From.Index
}

// End returns the last position.
func (p *Period) End() Position {
	if len(p.Logs) == 0 {
		return p.Bases[0].At
	}
	return p.Logs[len(p.Logs)-1].To
}

func (p *Period) lastBase() Base { return p.Bases[len(p.Bases)-1] }

// Since returns the time from which the period can be restored. It is zero if the period has no base.
func (p *Period) Since() time.Time {
	if len(p.Bases) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(p.Bases[0].UnixMs).Add(timeline.Span)
}

// LastChange returns the time of the last write, or that of the last base if it is later or the logs have no write. It
// is zero if there is neither.
func (p *Period) LastChange() time.Time {
	for _, l := range slices.Backward(p.Logs) {
		if l.Latest != 0 {
			return time.UnixMilli(l.Latest)
		}
	}
	if len(p.Bases) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(p.Bases[len(p.Bases)-1].UnixMs)
}

// Until returns the time up to which the period certainly has all writes.
func (p *Period) Until() time.Time {
	until := p.LastChange()
	if n := len(p.Bases); n > 0 && until.UnixMilli() < p.Bases[n-1].UnixMs {
		until = time.UnixMilli(p.Bases[n-1].UnixMs)
	}
	return until
}

// begun returns a time at which the cluster was writing this period, as early as is known. It may be zero.
func (p *Period) begun() time.Time {
	if len(p.Bases) > 0 {
		return time.UnixMilli(p.Bases[0].UnixMs)
	}
	return p.LastChange()
}

// Size returns the size of all objects.
func (p *Period) Size() (size int64) {
	for _, b := range p.Bases {
		size += b.Size
	}
	for _, l := range slices.Concat(p.Logs, p.Spare) {
		size += l.Size
	}
	return size
}

// LogsFrom returns the logs and runs that have the entry of an index, or later ones.
func (p *Period) LogsFrom(index uint64) []Log {
	return p.Logs[sort.Search(len(p.Logs), func(i int) bool { return p.Logs[i].To.Index >= index }):]
}

// LogsBetween returns the logs and runs that have the entries from first to last.
func (p *Period) LogsBetween(first, last uint64) []Log {
	logs := p.LogsFrom(first)
	before := len(logs) - len(p.LogsFrom(max(first, last)))
	return logs[:min(before+1, len(logs))]
}

// runSpans reports whether an index lies between the ends of a run.
func (p *Period) runSpans(index uint64) bool {
	logs := p.LogsFrom(index)
	return len(logs) > 0 && logs[0].isRun() && logs[0].spans(index)
}

func (l Log) spans(index uint64) bool { return l.From.Index < index && index < l.To.Index }

// Has reports whether a position belongs to a period. It may list one run, and read one log.
func (a *Archive) Has(ctx context.Context, p *Period, at Position) (has bool, err error) {
	defer func() {
		if Vanished(err) {
			p.stale = true
		}
	}()
	logs := p.LogsFrom(at.Index)
	if len(logs) == 0 {
		return p.End() == at, nil
	}
	if at.Origin == p.End().Origin && p.runSpans(at.Index) {
		parts, err := a.unfold(ctx, p, logs[0])
		if err != nil {
			return false, err
		}
		logs = parts.LogsFrom(at.Index)
	}
	return a.contains(ctx, logs[0], at)
}

// contains reports whether a position is that of an entry of a log, or the one before them.
func (a *Archive) contains(ctx context.Context, l Log, at Position) (bool, error) {
	if !l.spans(at.Index) || at.Origin != l.To.Origin {
		return at == l.From || at == l.To, nil
	}
	chunks, err := a.ReadLog(ctx, l, nil)
	return slices.ContainsFunc(chunks, func(c Chunk) bool {
		return c.From.Index < at.Index && at.Index <= c.Last() && c.At(at.Index) == at
	}), err
}

// presumed takes a damaged log for one that has a position. So a listing goes on, and only a replay through that log
// fails.
func presumed(has bool, err error) (bool, error) {
	if errors.Is(err, ErrDamaged) {
		return true, nil
	}
	return has, err
}

// Bases returns the bases of an origin, in ascending order.
func (a *Archive) Bases(ctx context.Context, origin uint64) (bases []Base, err error) {
	err = a.listBases(ctx, origin, 0, func(b Base) bool {
		bases = append(bases, b)
		return true
	})
	return bases, err
}

// listBases calls f for the bases of an origin from an index on, until it returns false.
func (a *Archive) listBases(ctx context.Context, origin, first uint64, f func(Base) bool) error {
	return a.listFrom(ctx, fmt.Sprintf("%016x/base/", origin), first, func(o Object) bool {
		b, ok := parseBase(o)
		return !ok || f(b)
	})
}

// listLogs calls f for the logs of an origin that end at an index or later, until it returns false.
func (a *Archive) listLogs(ctx context.Context, origin, first uint64, f func(Log) bool) error {
	return a.listFrom(ctx, fmt.Sprintf("%016x/log/", origin), first, func(o Object) bool {
		l, ok := parseLog(o)
		return !ok || f(l)
	})
}

// listLogsPast is like listLogs, for a server that may end a listing too early. While one of the bases lies beyond the
// listed logs, it lists again: after the last name, or from the next base if there was none.
//
// A check may begin at the newest base, and so get further than a listing from the beginning. A restore must find at
// least as much, so it goes on until one of its listings has begun at that base or later.
func (a *Archive) listLogsPast(ctx context.Context, origin, first uint64, bases []Base, f func(Log) bool) error {
	folder := fmt.Sprintf("%016x/log/", origin)
	for after := startOf(folder, first); ; {
		last, wanted := after, true
		err := a.list(ctx, folder, after, func(o Object) bool {
			last = max(last, o.Name)
			l, ok := parseLog(o)
			wanted = !ok || f(l)
			return wanted
		})
		next := slices.IndexFunc(bases, func(b Base) bool { return startOf(folder, b.At.Index) > after })
		switch {
		case err != nil || !wanted || next < 0 || a.volume != nil: // a directory has no pages
			return err
		case a.checking && last > startOf(folder, bases[len(bases)-1].At.Index):
			return nil
		case last > after:
			after = last
		default:
			after = startOf(folder, bases[next].At.Index)
		}
	}
}

func (a *Archive) listFrom(ctx context.Context, folder string, first uint64, f func(Object) bool) error {
	return a.list(ctx, folder, startOf(folder, first), f)
}

// startOf returns the name after which the objects of a folder have an index or a later one.
func startOf(folder string, index uint64) string {
	// LoadWhole also looks at hidden files, whose names come before index 0.
	if index == 0 {
		return ""
	}
	return fmt.Sprintf("%s%020d", folder, index)
}

// Range selects the objects of an origin that have an index from First to Last. Last is 0 for no limit.
type Range struct{ Origin, First, Last uint64 }

// Periods returns the periods of a range, ordered by their ends. bases are those of its origin. They must have been
// listed before the call, so that their logs are listed, too.
func (a *Archive) Periods(ctx context.Context, r Range, bases []Base) ([]*Period, error) {
	last := cmp.Or(r.Last, math.MaxUint64)
	logs, err := a.foldedLogs(ctx, r.Origin, r.First, last, bases)
	if err != nil {
		return nil, err
	}
	periods, err := a.link(ctx, logs)
	for _, b := range bases {
		if err == nil && r.First <= b.At.Index && b.At.Index <= last {
			periods, err = a.attach(ctx, periods, b)
		}
	}
	slices.SortStableFunc(periods, func(a, b *Period) int { return cmp.Compare(a.End().Index, b.End().Index) })
	markForks(periods, nil)
	a.markForksByTime(ctx, periods)
	return periods, err
}

// link joins logs to periods. It begins with the last one, and asks for each whether a period has its end.
func (a *Archive) link(ctx context.Context, logs []Log) (periods []*Period, _ error) {
	slices.SortStableFunc(logs, linkOrder)
	var open []*Period // those that reach up to the current log; their Logs are still descending
	for _, l := range logs {
		open = slices.DeleteFunc(open, func(p *Period) bool { return p.Logs[len(p.Logs)-1].From.Index > l.To.Index })
		owners, err := a.owners(ctx, open, l.To)
		if err != nil {
			return nil, err
		}
		for _, p := range owners {
			if beginsBefore(l, p.Logs[len(p.Logs)-1]) {
				p.Logs = append(p.Logs, l)
			} else {
				p.Spare = append(p.Spare, l)
			}
		}
		if owners == nil {
			p := &Period{Logs: []Log{l}}
			periods, open = append(periods, p), append(open, p)
		}
	}
	for _, p := range periods {
		slices.Reverse(p.Logs)
	}
	return periods, nil
}

// beginsBefore reports whether a replay needs l to reach next. A leader that begins a period does not know the print
// before it. If a late log of the old leader closes that gap, only that log shows what the first entry follows.
func beginsBefore(l, next Log) bool {
	return l.From.Index < next.From.Index || l.From.Index == next.From.Index && l.From.Print != 0 && next.From.Print == 0
}

// owners returns the open periods of link that have a position. It reads logs only if the names show none.
func (a *Archive) owners(ctx context.Context, open []*Period, at Position) (owners []*Period, _ error) {
	for _, p := range open {
		l := p.Logs[len(p.Logs)-1]
		if l.From == at || l.To == at || len(p.Spare) > 0 && p.Spare[len(p.Spare)-1].From == at {
			owners = append(owners, p)
		}
	}
	for _, p := range open {
		if owners != nil {
			break
		}
		if has, err := presumed(a.contains(ctx, p.Logs[len(p.Logs)-1], at)); err != nil {
			return nil, err
		} else if has {
			owners = append(owners, p)
		}
	}
	return owners, nil
}

// attach adds a base to its periods, or to a new one. A base is written after the log with its position. So if only one
// period or only one run has its index, nothing is read. A replay compares the prints anyway.
func (a *Archive) attach(ctx context.Context, periods []*Period, b Base) ([]*Period, error) {
	around := slices.DeleteFunc(slices.Clone(periods), func(p *Period) bool {
		return p.End() != b.At && (b.At.Index < p.First() || b.At.Index >= p.End().Index)
	})
	attached := false
	for _, p := range around {
		has, err := len(around) == 1 && b.At.Index > p.First() || p.runSpans(b.At.Index), error(nil)
		if !has {
			has, err = presumed(a.Has(ctx, p, b.At))
		}
		if err != nil {
			return nil, err
		}
		if has {
			p.Bases = append(p.Bases, b)
			attached = true
		}
	}
	if !attached {
		periods = append(periods, &Period{Bases: []Base{b}})
	}
	return periods, nil
}

// markForks marks the periods that have the same indexes, or of which a leader has noted that they differ.
func markForks(periods []*Period, notes []note) {
	for i, early := range periods {
		for _, late := range periods[i+1:] {
			end := early.End()
			if late.First() < end.Index || late.End().Index == end.Index || slices.ContainsFunc(notes, func(n note) bool {
				return n.kind == differs && n.origin == end.Origin && early.First() <= n.other && n.other <= end.Index &&
					late.First() <= n.index && n.index <= late.End().Index
			}) {
				early.Fork = true
				late.Fork = true
			}
		}
	}
}
