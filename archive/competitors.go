package archive

import (
	"slices"
	"time"
)

// Kinship is how the cluster of another timeline is related to the one that checks the archive.
type Kinship int

// The kinds of kinship.
const (
	// Unordered means that the archive does not suggest which timeline to keep, as with the sides of a fork.
	Unordered Kinship = iota
	// Replacement means that the other cluster was restored in the place of this one.
	Replacement
	// Replaced means that this cluster was restored in the place of the other one.
	Replaced
	// Ignored means that this cluster has begun after the other one, and with the data of no cluster.
	Ignored
)

// Competitor is another timeline that has a newest state.
type Competitor struct {
	End        Position
	LastChange time.Time
	Kinship    Kinship
}

// competitorsOf returns the competitors of a window that can be restored, in the order in which they have begun. A long
// list keeps its beginning, because after many empty starts, the first competitor has the data.
func (c *Catalog) competitorsOf(own *Window) (all []Competitor) {
	for _, w := range c.ends() {
		if w == own || len(w.Snapshots) == 0 {
			continue
		}
		all = append(all, Competitor{
			End:        w.End(),
			LastChange: Later(w.Since(), w.LastChange()),
			Kinship:    c.kinship(c.cluster(own.End().Origin), c.cluster(w.End().Origin)),
		})
	}
	return all[:min(len(all), namedChoices)]
}

func (c *Catalog) kinship(own, other *Cluster) Kinship {
	switch {
	case own == other:
		return Unordered
	case c.descends(other, own):
		return Replacement
	case c.descends(own, other):
		return Replaced
	case own.Parent == 0 && slices.Index(c.Clusters, other) < slices.Index(c.Clusters, own):
		return Ignored
	}
	return Unordered
}

// descends reports whether a cluster or one of its ancestors is a successor of an old one.
func (c *Catalog) descends(later, old *Cluster) bool {
	// The parents in a damaged archive may form a cycle.
	for i := 0; i < len(c.Clusters) && later != nil; i++ {
		if c.succeeds(later, old) {
			return true
		}
		later = c.cluster(later.Parent)
	}
	return false
}
