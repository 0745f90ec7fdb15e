package archive

import (
	"context"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"slices"
)

// This file lists the logs of runs again, for those who read or delete them.

// unfoldAhead is the number of runs that one listing unfolds for a caller that goes through them in
// order. Each listing of a directory reads all its names, so there must be few.
const unfoldAhead = 64

// Logs returns the logs of a window that have the entries from first to last, and no runs. If the
// objects of a run have changed since the window was listed, the error satisfies [Vanished].
func (a *Archive) Logs(ctx context.Context, w *Window, first, last uint64) iter.Seq2[Log, error] {
	return a.logsWhere(ctx, w, first, last, func(Log) bool { return true })
}

// logsWhere is like Logs, but unfolds only the runs for which wanted returns true at their turn.
func (a *Archive) logsWhere(
	ctx context.Context, w *Window, first, last uint64, wanted func(Log) bool,
) iter.Seq2[Log, error] {
	return func(yield func(Log, error) bool) {
		for _, item := range w.LogsBetween(first, last) {
			logs := []Log{item}
			if item.isRun() && wanted(item) {
				parts, err := a.unfold(ctx, w, item)
				if err != nil {
					yield(Log{}, err)
					return
				}
				logs = parts.LogsBetween(first, last)
			}
			for _, l := range logs {
				if !yield(l, nil) {
					return
				}
			}
		}
	}
}

// unfold returns the objects for which a log or a run of the window w stands.
func (a *Archive) unfold(ctx context.Context, w *Window, item Log) (*Window, error) {
	if !item.isRun() {
		return &Window{Logs: []Log{item}}, nil
	}
	if w.unfolded[item] == nil {
		runs := w.runsToList(item)
		w.unfolded = map[Log]*Window{}
		if err := a.listRuns(ctx, runs, w.unfolded); err != nil {
			return nil, err
		}
	}
	if parts := w.unfolded[item]; parts != nil {
		return parts, nil
	}
	return nil, changedRun{a.Location, item}
}

// runsToList returns the run r. If the run before it is unfolded, the next ones follow.
func (w *Window) runsToList(r Log) []Log {
	runs := slices.DeleteFunc(slices.Clone(w.Logs), func(l Log) bool { return !l.isRun() })
	i := slices.Index(runs, r)
	if i <= 0 || w.unfolded[runs[i-1]] == nil {
		return []Log{r}
	}
	return runs[i:min(i+unfoldAhead, len(runs))]
}

// listRuns stores the objects of ascending runs in found. It stores nil for a run that has changed.
func (a *Archive) listRuns(ctx context.Context, runs []Log, found map[Log]*Window) error {
	var logs []Log
	err := a.listLogs(ctx, runs[0].To.Origin, runs[0].From.Index+1, func(l Log) bool {
		for l.To.Index > runs[0].To.Index {
			found[runs[0]] = partsOf(runs[0], logs)
			logs = logs[:0]
			runs = runs[1:]
			if len(runs) == 0 {
				return false
			}
		}
		if l.To.Index > runs[0].From.Index {
			logs = append(logs, l)
		}
		return true
	})
	if err == nil && len(runs) > 0 {
		found[runs[0]] = partsOf(runs[0], logs)
	}
	return err
}

// partsOf returns logs as a window, or nil unless they fold into exactly the run r.
func partsOf(r Log, logs []Log) *Window {
	all := groups(logs)
	parts := &Window{Logs: make([]Log, 0, len(all))}
	again := Log{From: r.From, To: r.From}
	for _, group := range all {
		cover, ok := coverOf(group)
		if !ok || !continues(again, cover) {
			return nil
		}
		again = withGroup(again, cover, group)
		parts.Logs = append(parts.Logs, cover)
		for _, l := range group {
			if l != cover {
				parts.Spare = append(parts.Spare, l)
			}
		}
	}
	if again != r {
		return nil
	}
	return parts
}

// unfoldOverlapped replaces each run of a listing that a later log overlaps by its objects. Such a
// log spans more names than the tail has, which is rare.
func (a *Archive) unfoldOverlapped(ctx context.Context, logs []Log) ([]Log, error) {
	overlapped := map[Log]bool{}
	lowest := uint64(math.MaxUint64)
	for _, l := range slices.Backward(logs) {
		if l.isRun() && lowest < l.To.Index {
			overlapped[l] = true
		}
		lowest = min(lowest, l.From.Index)
	}
	if len(overlapped) == 0 {
		return logs, nil
	}
	listing := &Window{Logs: logs}
	var all []Log
	for _, l := range logs {
		if !overlapped[l] {
			all = append(all, l)
			continue
		}
		parts, err := a.unfold(ctx, listing, l)
		if err != nil {
			return nil, err
		}
		all = append(all, parts.Logs...)
		all = append(all, parts.Spare...)
	}
	return all, nil
}

// changedRun is the error for a run whose objects are not those that were listed.
type changedRun struct {
	location string
	run      Log
}

func (e changedRun) Error() string {
	return fmt.Sprintf("%s: the logs with the entries from %d to %d have changed since they were listed: try again",
		e.location, e.run.From.Index+1, e.run.To.Index)
}

func (changedRun) Unwrap() error { return fs.ErrNotExist }
