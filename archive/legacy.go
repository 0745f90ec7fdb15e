package archive

import (
	"context"
	"slices"
)

// This file orders the clusters and windows that releases 0.4 and 0.5 have archived. Those releases write no claims and
// no notes of forks, so only times show the order.

// nextByTime returns the first window of a cluster of release 0.4 or 0.5 that has taken the place of the timeline w.
// Those releases have left nothing but times to show that w had ended.
func (c *Catalog) nextByTime(ctx context.Context, own *Cluster, w *Window) *Window {
	for _, later := range c.Clusters {
		reversed := slices.ContainsFunc(c.claims, func(x claim) bool { return x.at.Origin == later.Origin && x.winner == own.Origin })
		if !reversed && c.replacesByTime(later, own) && w.endsBefore(later.Windows[0]) && !c.objects(ctx, own, later) {
			return later.Windows[0]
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
	between := parent != nil && c.turn(old) == 0 && parent.last().endsBefore(old.Windows[0]) && !later.Windows[0].begun().Before(old.Windows[0].begun())
	return old == parent || between || c.noted(old, precedes, later)
}

// markForksByTime marks the windows of release 0.4 or 0.5 whose times contradict the order of their indexes. Those
// releases write no notes of forks.
func (a *Archive) markForksByTime(ctx context.Context, windows []*Window) {
	for i, early := range windows {
		for _, late := range windows[i+1:] {
			if !early.endsBefore(late) && !a.lastWrite(ctx, early).exact {
				early.Fork = true
				late.Fork = true
			}
		}
	}
}

func (w *Window) endsBefore(next *Window) bool {
	return next.begun().IsZero() || !w.Until().After(next.begun().Add(clockSlack))
}
