package archive

import "slices"

// next returns the period that follows p: the next one of its cluster, or the first one of a cluster that has taken
// its place. It returns nil for a side of a fork, and if the cluster went on after a copy was made of it.
func (c *Catalog) next(p *Period) *Period {
	own := c.cluster(p.End().Origin)
	if i := slices.Index(own.Periods, p); i+1 < len(own.Periods) && !p.Fork {
		return own.Periods[i+1]
	}
	for _, later := range c.Clusters {
		if c.replaces(later, own) && p.endsBefore(later.Periods[0]) {
			return later.Periods[0]
		}
	}
	return nil
}

// replaces reports whether a cluster takes the place of an old one, if that has ended before it.
//
// A restored cluster takes the place of its parent, and of those that have run only between the two: a restore to a
// wrong time, or an empty start by mistake.
func (c *Catalog) replaces(later, old *Cluster) bool {
	noted := func(kind noteKind) bool {
		return slices.Contains(c.notes, note{origin: old.Origin, kind: kind, other: later.Origin})
	}
	if later == old || noted(outlives) {
		return false
	}
	parent := c.cluster(later.Parent)
	between := parent != nil && parent.last().endsBefore(old.Periods[0]) && !later.Periods[0].begun().Before(old.Periods[0].begun())
	return old == parent || between || noted(precedes)
}

func (p *Period) endsBefore(next *Period) bool {
	return next.begun().IsZero() || !p.Until().After(next.begun().Add(clockSlack))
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
	return slices.DeleteFunc(c.periods(), func(p *Period) bool { return c.next(p) != nil })
}

// bridges returns the notes that keep the order of the other clusters when a period is deleted.
func (c *Catalog) bridges(gone *Period) (notes []note) {
	rest := &Catalog{notes: c.notes}
	for _, cluster := range c.Clusters {
		periods := slices.DeleteFunc(slices.Clone(cluster.Periods), func(p *Period) bool { return p == gone })
		if len(periods) > 0 {
			rest.Clusters = append(rest.Clusters, &Cluster{cluster.Origin, cluster.Parent, periods})
		}
	}
	for _, p := range rest.ends() {
		next := c.next(p)
		if next == gone {
			next = c.next(gone)
		}
		if next != nil && next.End().Origin != p.End().Origin {
			notes = append(notes, note{origin: p.End().Origin, kind: precedes, other: next.End().Origin})
		}
	}
	return notes
}
