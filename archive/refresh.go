package archive

import (
	"cmp"
	"slices"
	"time"
)

// earlierCopies returns the timelines that a refresh replaces. A refresh is a restore from a cluster that has no
// backups in this archive, as when staging gets the data of production.
//
// An earlier copy was restored from the same cluster. Any other timeline may belong to a cluster whose URL the new one
// has by mistake, or whose operator has restored the wrong snapshot. Equal addresses do not rule that out.
func (c *Catalog) earlierCopies(b Beginning) []*Window {
	return slices.DeleteFunc(c.ends(), func(w *Window) bool {
		return c.source(w.End().Origin) != b.Parent || b.Began.precedes(w)
	})
}

// source follows the parents of a cluster, and returns the first one that the archive lacks. It returns 0 if the chain
// begins with a cluster that was not restored.
func (c *Catalog) source(origin uint64) uint64 {
	for range c.Clusters { // a chain has no cycle
		own := c.cluster(origin)
		if own == nil {
			break
		}
		noted, _ := Succession{served: servedOf(c.notes)}.noteOf(origin)
		origin = cmp.Or(own.Parent, noted.other) // only a snapshot names the parent
	}
	return origin
}

// Moment is when something has happened that a member records in the archive.
type Moment struct {
	Time time.Time
	Ago  time.Duration // by the same clock as Time
}

// late reports whether so much time has passed that the archive may have changed since the moment. If the clock
// has gone back, nobody knows how much time has passed.
func (m Moment) late() bool { return m.Ago > clockSlack || m.Ago < 0 }

// precedes reports whether a timeline has changed after the moment. It compares the clocks of different machines only
// if the moment is recorded late, so a prompt record does not depend on them.
func (m Moment) precedes(w *Window) bool { return m.late() && w.LastChange().After(m.Time) }
