package history

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// End is the return time of a request that may take effect at any time after its call.
const End = math.MaxInt64

// Verdict is the result of checking one group.
type Verdict struct {
	Group  int
	Result porcupine.CheckResult
	Size   int // number of operations
	Took   time.Duration
	Info   porcupine.LinearizationInfo
}

// Check checks each group of a history. The result of a group that takes longer than limit is
// porcupine.Unknown. Pass requests without an answer through Resolve first. Any that remain may
// take effect at any time after their call, or never.
func Check(ops []porcupine.Operation, limit time.Duration) []Verdict {
	groups := map[int][]porcupine.Operation{}
	for _, op := range ops {
		if out := op.Output.(Output); !out.Known {
			op.Return = cmp.Or(out.appliedBy, End)
		}
		g := op.Input.(Request).Group
		groups[g] = append(groups[g], op)
	}
	var all []Verdict
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		begin := time.Now()
		result, info := porcupine.CheckOperationsVerbose(Model(), groups[g], limit)
		all = append(all, Verdict{g, result, len(groups[g]), time.Since(begin), info})
	}
	return all
}

// Resolve uses the events of a watch to decide about requests without an answer. The watch must
// cover all keys, from the first revision to the last. Resolve returns the history without the
// requests that were not applied. It returns an error if a value was written twice.
func Resolve(ops []porcupine.Operation, events []Event) ([]porcupine.Operation, error) {
	applied := map[int64]int64{} // revisions by value
	for _, e := range events {
		if e.Value == 0 {
			continue
		}
		if rev, twice := applied[e.Value]; twice {
			return nil, fmt.Errorf("the value %d was written at revision %d and again at %d", e.Value, rev, e.Revision)
		}
		applied[e.Value] = e.Revision
	}
	deletes := openDeletes(ops, events)
	var settled []porcupine.Operation
	for _, op := range ops {
		r, out := op.Input.(Request), op.Output.(Output)
		if out.Known {
			settled = append(settled, op)
			continue
		}
		rev, keep := outcome(r, applied, deletes)
		if keep {
			op.Output = Output{Revision: rev}
			settled = append(settled, op)
		}
	}
	return settled, nil
}

// Bound narrows the result of [Resolve]: a request without an answer had been applied when the first watch
// received its revision. Without that bound, each of many such requests in a row doubles the time of [Check].
// The ledger and the requests must have the same clock.
func (l *Ledger) Bound(resolved []porcupine.Operation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, op := range resolved {
		if out := op.Output.(Output); !out.Known {
			out.appliedBy = int64(l.revs[out.Revision].seen)
			resolved[i].Output = out
		}
	}
}

// outcome returns the revision at which a request without an answer was applied, or 0 if that is
// not known. keep is false if the request had no effect.
func outcome(r Request, applied map[int64]int64, deletes map[string]bool) (rev int64, keep bool) {
	puts := false
	for _, s := range slices.Concat(r.Then, r.Else) {
		if s.Kind != Put {
			continue
		}
		puts = true
		if rev := applied[s.Value]; rev > 0 {
			return rev, true
		}
	}
	if puts {
		return 0, false
	}
	for _, s := range slices.Concat(r.Then, r.Else) {
		if s.Kind == Delete && deletes[Name(r.Group, s.Key)] {
			return 0, true
		}
	}
	return 0, false
}

// openDeletes returns the keys that were deleted by requests without an answer.
func openDeletes(ops []porcupine.Operation, events []Event) map[string]bool {
	claimed := map[int64]bool{}
	for _, op := range ops {
		if out := op.Output.(Output); out.Known && len(out.writes(op.Input.(Request))) > 0 {
			claimed[out.Revision] = true
		}
	}
	open := map[string]bool{}
	for _, e := range events {
		if e.Value == 0 && !claimed[e.Revision] {
			open[Name(e.Group, e.Key)] = true
		}
	}
	return open
}
