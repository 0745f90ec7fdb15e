package restored

import "time"

// termInterval is the time in which the clock of [FirstTerm] counts one term. No cluster holds elections that often.
const termInterval = 10 * time.Millisecond

// FirstTerm returns a Raft term that no cluster has reached yet.
//
// The id of a restored cluster follows from its data and its members, so a second restore of one snapshot has the id of
// the first. Clients such as Patroni remember the highest term of each id, and refuse members with a lower one.
func FirstTerm(now time.Time) uint64 {
	start := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	return uint64(max(0, now.Sub(start)/termInterval))
}
