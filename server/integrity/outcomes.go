package integrity

import (
	"slices"

	"go.uber.org/zap"
)

// judgeOutcomes adds the members whose table of outcomes differs to v, which is the verdict about the changes in w.
// Only members with the changes of the majority are compared.
//
// If the tables differ and none has a majority, it only warns. An alarm would stop all writes, and return each time it
// is cleared, although the keys are the same. If a repeated write later changes keys differently, the windows show it.
func (c *Checker) judgeOutcomes(e electorate, w *comparison, v *verdict, complete bool) {
	if !v.agreed {
		return
	}
	sums := map[uint64]uint32{}
	for id, sum := range w.sums {
		if sum == v.sum && w.outcomes[id] != 0 {
			sums[id] = w.outcomes[id]
		}
	}
	switch tables := judge(e, sums); {
	case tables.agreed:
		c.splitTables = false
		v.diverged = append(v.diverged, tables.diverged...)
		slices.Sort(v.diverged)
	case tables.split && complete && !c.splitTables:
		c.splitTables = true
		c.Logger.Warn("members remember different outcomes of writes or quotas, and no majority agrees; a repeated write may run on only some of them",
			zap.Uint64("entries-up-to", w.until),
			zap.String("next-step", "start all members with this release, so that a majority can decide; in a cluster of two, add a third member"))
	}
}
