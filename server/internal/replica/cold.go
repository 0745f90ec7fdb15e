package replica

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/apply"
)

const (
	// slowEntry is more than an entry takes whose rows are in memory, and less than a few reads from a disk.
	slowEntry = 150 * time.Microsecond
	// coldFile is the size from which on parts of a data file may have left the page cache.
	coldFile = 256 << 20
	// coldTime is how long the loop fetches rows after a slow run. The runs are fast then, so they cannot tell.
	coldTime = 10 * time.Second
)

// coldRows keeps the loop from waiting for the disk at each entry. That wait would limit a member to some hundred
// transactions per second. The more entries wait, the more reads are in flight. Fetching rows that are in memory
// wastes a few microseconds for each, so it begins only after a slow run.
type coldRows struct{ until time.Time }

// before is called before a run that begins now.
func (c *coldRows) before(m *apply.Machine, entries []*raftpb.Entry, now time.Time) {
	if now.Before(c.until) {
		m.Fetch(entries)
	}
}

// after is called after that run.
func (c *coldRows) after(m *apply.Machine, entries int, begin time.Time) {
	if size, _ := m.Backend.Size(); size >= coldFile && time.Since(begin) > time.Duration(entries)*slowEntry {
		c.until = begin.Add(coldTime)
	}
}
