package replica

import "sync/atomic"

// manyHeld is the size of the freed pages that readers may keep from being used before removals are postponed. It is
// more than one commit frees.
const manyHeld = 128 << 20

// postponement decides when a compaction leaves its rows in the data file for later.
//
// To remove a row, bbolt copies the rows beside it. During a long read, such as a backup or a snapshot for another
// member, the pages that this frees cannot be used again. So the removal would only make the file grow, by twice the
// size of the rows if they are large, and take the processor and the disk from the read.
//
// The rows still count as live data. So their removal goes on when these have doubled, or fill half of the quota. It
// also goes on while somebody waits for it.
type postponement struct {
	quota   int64        // 0 or less = none
	waiters atomic.Int32 // calls that wait for a compaction

	limit int64 // of the live data; 0 while readers hold little. It belongs to the loop's goroutine.
}

// applies reports whether removals wait, with held bytes that readers keep from being used, and used bytes of live data.
func (p *postponement) applies(held, used int64) bool {
	if held < manyHeld {
		p.limit = 0
		return false
	}
	if p.limit == 0 {
		if p.limit = 2 * used; p.quota > 0 {
			p.limit = min(p.limit, p.quota/2)
		}
	}
	if used >= p.limit {
		p.limit = -1 // until the read ends: starting and stopping would gain nothing
	}
	return p.limit > 0 && p.waiters.Load() == 0
}
