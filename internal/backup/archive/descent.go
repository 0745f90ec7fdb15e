package archive

import (
	"context"
	"slices"
	"time"
)

// clockSlack is the time by which a cluster may seem to end after a successor without claims has begun. A [Moment] that
// is older counts as late.
const clockSlack = 10 * time.Second

// order finds the period that follows each one. It reads a log only of a line that has grown since it was replaced, or
// that has a fork. If that fails, the line remains a rival.
func (c *Catalog) order(ctx context.Context) {
	c.next = map[*Period]*Period{}
	for _, own := range c.Clusters {
		for i, p := range own.Periods {
			if i+1 < len(own.Periods) && !p.Fork {
				c.next[p] = own.Periods[i+1]
			} else if c.next[p] = c.nextByTime(ctx, own, p); c.next[p] == nil {
				c.next[p] = c.nextByClaim(ctx, own, p)
			}
		}
	}
}

// nextByClaim returns the first line to which the line p has yielded, and still yields.
func (c *Catalog) nextByClaim(ctx context.Context, own *Cluster, p *Period) *Period {
	var won uint64
	for _, x := range c.claims {
		if x.kind == chosen && c.concerns(ctx, x, own, p) {
			won = x.turn
		}
	}
	for _, x := range c.claims {
		winner := c.cluster(x.winner)
		if x.kind != yields || x.turn <= won || winner == nil || !c.concerns(ctx, x, own, p) {
			continue
		}
		choice, byHand := c.choiceOf(x)
		if !byHand && c.objects(ctx, own, winner) || p.End().Index > x.at.Index && c.lastWrite(ctx, p).index > x.at.Index {
			continue
		}
		for _, next := range winner.Periods {
			if winner != own || next != p && byHand && c.concerns(ctx, choice, own, next) {
				return next
			}
		}
	}
	return nil
}

// concerns reports whether a claim is about the line that ends with the period p of the cluster own.
func (c *Catalog) concerns(ctx context.Context, x claim, own *Cluster, p *Period) bool {
	if x.at.Origin != own.Origin || !own.forked() {
		return x.at.Origin == own.Origin
	}
	has, _ := c.Has(ctx, p, x.at) // without the claim, a restore asks
	return has
}

// choiceOf returns the choice to which a claim belongs. ok is false if it belongs to a restore.
func (c *Catalog) choiceOf(x claim) (choice claim, ok bool) {
	for _, choice := range c.claims {
		if choice.kind == chosen && choice.turn == x.turn && choice.at.Origin == x.winner {
			return choice, true
		}
	}
	return claim{}, false
}

func (c *Catalog) noted(old *Cluster, kind noteKind, later *Cluster) bool {
	return slices.Contains(c.notes, note{origin: old.Origin, kind: kind, other: later.Origin})
}

// objects reports whether a cluster has recorded that it runs beside a later one. Release 0.5 has only outlives for that.
func (c *Catalog) objects(ctx context.Context, old, later *Cluster) bool {
	return c.noted(old, rivals, later) || c.noted(old, outlives, later) && !c.lastWrite(ctx, old.last()).exact
}

// succeeds reports whether a restore has made a cluster the successor of an old one, whatever has happened since.
func (c *Catalog) succeeds(later, old *Cluster) bool {
	return later != old && later.Parent == old.Origin || c.replacesByTime(later, old) || slices.ContainsFunc(c.claims, func(x claim) bool {
		_, byHand := c.choiceOf(x)
		return x.kind == yields && x.at.Origin == old.Origin && x.winner == later.Origin && later != old && !byHand
	})
}

// turn returns the turn in which a cluster has begun. It is 0 for the first one, and for those of releases 0.4 and 0.5.
func (c *Catalog) turn(cluster *Cluster) (turn uint64) {
	for _, x := range c.claims {
		if x.kind == begins && x.at.Origin == cluster.Origin {
			turn = x.turn
		}
	}
	return turn
}

// periods returns the periods of all clusters.
func (c *Catalog) periods() (all []*Period) {
	for _, cluster := range c.Clusters {
		all = append(all, cluster.Periods...)
	}
	return all
}

// ends returns the periods that no other one follows. Each has a newest state.
func (c *Catalog) ends() []*Period {
	return slices.DeleteFunc(c.periods(), func(p *Period) bool { return c.next[p] != nil })
}

// bridges returns the notes that keep the order of the other clusters when a period is deleted.
func (c *Catalog) bridges(ctx context.Context, gone *Period) (notes []note) {
	rest := &Catalog{Archive: c.Archive, notes: c.notes, claims: c.claims}
	for _, cluster := range c.Clusters {
		periods := slices.DeleteFunc(slices.Clone(cluster.Periods), func(p *Period) bool { return p == gone })
		if len(periods) > 0 {
			rest.Clusters = append(rest.Clusters, &Cluster{cluster.Origin, cluster.Parent, periods})
		}
	}
	rest.order(ctx)
	for _, p := range rest.ends() {
		next := c.next[p]
		if next == gone {
			next = c.next[gone]
		}
		if next != nil && next.End().Origin != p.End().Origin {
			notes = append(notes, note{origin: p.End().Origin, kind: precedes, other: next.End().Origin},
				claim{yields, p.End(), next.End().Origin, c.nextTurn()}.note())
		}
	}
	return notes
}
