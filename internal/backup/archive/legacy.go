package archive

import (
	"context"
	"slices"
)

// This file orders the clusters and periods that releases 0.4 and 0.5 have archived. Those releases write no claims and
// no notes of forks, so only times show the order.

// nextByTime returns the first period of a cluster of release 0.4 or 0.5 that has taken the place of the line p. Those
// releases have left nothing but times to show that p had ended.
func (c *Catalog) nextByTime(ctx context.Context, own *Cluster, p *Period) *Period {
	for _, later := range c.Clusters {
		reversed := slices.ContainsFunc(c.claims, func(x claim) bool { return x.at.Origin == later.Origin && x.winner == own.Origin })
		if !reversed && c.replacesByTime(later, own) && p.endsBefore(later.Periods[0]) && !c.objects(ctx, own, later) {
			return later.Periods[0]
		}
	}
	return nil
}

// replacesByTime reports whether a cluster without claims takes the place of an old one, if that has ended before it.
//
// It takes the place of its parent, and of those that have run only between the two.
func (c *Catalog) replacesByTime(later, old *Cluster) bool {
	if later == old || c.turn(later) != 0 {
		return false
	}
	parent := c.cluster(later.Parent)
	between := parent != nil && c.turn(old) == 0 && parent.last().endsBefore(old.Periods[0]) && !later.Periods[0].begun().Before(old.Periods[0].begun())
	return old == parent || between || c.noted(old, precedes, later)
}

// markForksByTime marks the periods of release 0.4 or 0.5 whose times contradict the order of their indexes. Those
// releases write no notes of forks.
func (a *Archive) markForksByTime(ctx context.Context, periods []*Period) {
	for i, early := range periods {
		for _, late := range periods[i+1:] {
			if !early.endsBefore(late) && !a.lastWrite(ctx, early).exact {
				early.Fork = true
				late.Fork = true
			}
		}
	}
}

func (p *Period) endsBefore(next *Period) bool {
	return next.begun().IsZero() || !p.Until().After(next.begun().Add(clockSlack))
}
