package archive

import (
	"context"
	"slices"
)

// This file brings the listing of a cluster up to date with a few requests, however long its
// history is. Changes among the older objects wait for the cluster's turn in the [Survey].

// grown returns the last period of a listed cluster as it is now. It returns nil if only a listing
// of the whole cluster can tell. own is the position that is checked, or has no print.
func (a *Archive) grown(ctx context.Context, l listed, own Position) (*Period, error) {
	if l.Cluster == nil || len(l.Periods) == 0 || len(l.last().Bases) == 0 {
		return nil, nil
	}
	old := l.last()
	newest := old.lastBase().At.Index
	switch {
	case own.Print != 0 && own.Index < newest:
		return nil, nil
	case l.forked() && l.requests <= CheckRequests:
		return nil, nil
	case l.forked():
		return a.grownBesideFork(ctx, l.Cluster)
	}
	bases, err := a.basesAgain(ctx, l.Origin, old.Bases)
	if err != nil {
		return nil, err
	}
	p, err := a.continued(ctx, old, newest, bases)
	if p != nil {
		p.Bases = slices.DeleteFunc(bases, func(b Base) bool { return b.At.Index < old.Bases[0].At.Index })
	}
	return p, err
}

// continued lists an origin from the index first on. It returns nil unless that shows a single
// period, which has the last base of old.
func (a *Archive) continued(ctx context.Context, old *Period, first uint64, bases []Base) (*Period, error) {
	periods, err := a.Periods(ctx, Range{Origin: old.End().Origin, First: first}, bases)
	if err != nil || len(periods) != 1 || !slices.Contains(periods[0].Bases, old.lastBase()) {
		return nil, err
	}
	return periods[0], nil
}

// basesAgain is like [Archive.Bases], but lists only the first page, where the retention deletes,
// and the bases from the last known one on. It takes those in between from known.
func (a *Archive) basesAgain(ctx context.Context, origin uint64, known []Base) ([]Base, error) {
	newest := known[len(known)-1].At.Index
	var bases []Base
	skip := false
	err := a.listBases(ctx, origin, 0, func(b Base) bool {
		bases = append(bases, b)
		skip = len(bases) == pageNames-1 && b.At.Index < newest
		return !skip
	})
	if err != nil || !skip {
		return bases, err
	}
	seen := bases[len(bases)-1].At.Index
	for _, b := range known {
		if seen < b.At.Index && b.At.Index < newest {
			bases = append(bases, b)
		}
	}
	err = a.listBases(ctx, origin, newest, func(b Base) bool {
		bases = append(bases, b)
		return true
	})
	return bases, err
}

// grownBesideFork is [Archive.grown] for a cluster with a fork. It needs the other sides to have
// stopped before the newest base. The result keeps the older logs, since claims refer to them.
func (a *Archive) grownBesideFork(ctx context.Context, c *Cluster) (*Period, error) {
	old := c.last()
	recent := old.LogsFrom(old.lastBase().At.Index)
	if len(recent) == 0 || c.stale() {
		return nil, nil
	}
	after := recent[0].From.Index
	for _, side := range c.Periods[:len(c.Periods)-1] {
		if side.End().Index > after {
			return nil, nil
		}
		if !side.Fork || len(side.Logs) == 0 {
			continue
		}
		if ends, err := a.stillEnds(ctx, c, side.End()); !ends {
			return nil, err
		}
	}
	// A side that goes on after a gap writes a base, which can have any index.
	bases, err := a.Bases(ctx, c.Origin)
	if err != nil || !c.hasBases(bases, after) {
		return nil, err
	}
	p, err := a.continued(ctx, old, after+1, bases)
	if p == nil || p.First() > after {
		return nil, err
	}
	p.Bases = slices.Concat(basesUpTo(old.Bases, after), p.Bases)
	p.Logs = slices.Concat(old.Logs[:len(old.Logs)-len(old.LogsFrom(after+1))], p.Logs)
	p.Fork = old.Fork
	// The next check must not take the old spare logs for new logs of another side.
	for _, l := range old.Spare {
		if p.Fork && l.To.Index <= after {
			p.Spare = append(p.Spare, l)
		}
	}
	return p, nil
}

// stillEnds reports whether a log still ends where a side of c has ended, and no new log goes on from
// there. Names are ordered by their ends, so many logs of another side may come before such a log.
func (a *Archive) stillEnds(ctx context.Context, c *Cluster, end Position) (bool, error) {
	var reached, passed bool
	err := a.listLogs(ctx, end.Origin, end.Index, func(l Log) bool {
		reached = reached || l.To == end
		passed = l.From == end || l.spans(end.Index) && !c.hasLog(l)
		return !passed && l.To.Index <= end.Index+LogEntries
	})
	return err == nil && reached && !passed, err
}

// hasLog reports whether a period of c has a log outside of its runs.
func (c *Cluster) hasLog(l Log) bool {
	return slices.ContainsFunc(c.Periods, func(p *Period) bool {
		return slices.Contains(p.Logs, l) || slices.Contains(p.Spare, l)
	})
}

// hasBases reports whether the periods of c have exactly the given bases, up to an index.
func (c *Cluster) hasBases(bases []Base, index uint64) bool {
	known := map[Base]bool{}
	for _, p := range c.Periods {
		for _, b := range basesUpTo(p.Bases, index) {
			known[b] = true
		}
	}
	bases = basesUpTo(bases, index)
	return len(bases) == len(known) && !slices.ContainsFunc(bases, func(b Base) bool { return !known[b] })
}

func basesUpTo(bases []Base, index uint64) []Base {
	if i := slices.IndexFunc(bases, func(b Base) bool { return b.At.Index > index }); i >= 0 {
		return bases[:i]
	}
	return bases
}

// stale reports whether a log of the cluster has vanished since it was listed.
func (c *Cluster) stale() bool {
	return slices.ContainsFunc(c.Periods, func(p *Period) bool { return p.stale })
}
