package replica

import "time"

const (
	// slowEntry is more than an entry takes whose rows are in memory, and less than a few reads from a disk.
	slowEntry = 150 * time.Microsecond
	// coldFile is the size from which on parts of a data file may have left the page cache.
	coldFile = 256 << 20
	// coldTime is how long the loop fetches rows after a slow run. The runs are fast then, cold or not.
	coldTime = 10 * time.Second
)

// coldRows decides when the loop fetches the rows of a run together, see apply.Machine.Fetch. A wait for the disk at
// each entry would limit a member to some hundred transactions per second.
//
// Fetching rows that are in memory wastes processor time, and a lack of that also makes runs slow. So it begins only
// after a slow run, and only if the process has waited for pages since the slow run before.
type coldRows struct {
	pageFaults func() int64
	seen       int64 // its last result
	until      time.Time
}

// fetches reports whether a run that begins now needs a fetch.
func (c *coldRows) fetches(now time.Time) bool { return now.Before(c.until) }

// ran records a run over a data file of some size.
func (c *coldRows) ran(entries int, begin, end time.Time, size int64) {
	if size < coldFile || end.Sub(begin) <= time.Duration(entries)*slowEntry {
		return
	}
	if faults := c.pageFaults(); faults > c.seen {
		c.seen, c.until = faults, end.Add(coldTime)
	}
}
