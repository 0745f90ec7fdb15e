package programs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The rules that a [Violation] can break.
const (
	Overlap  = "fenced writers overlap"
	OldFence = "a fence of the old cluster passes"
	LowToken = "a token does not rise"
	TooEarly = "a claim is free before its TTL has passed"
)

// Violation is a broken rule.
type Violation struct{ Rule, Claim, Detail string }

// String returns a line for the log of a test.
func (v Violation) String() string { return v.Claim + ": " + v.Rule + ": " + v.Detail }

// answer is the result of a fenced write.
type answer struct {
	passed   bool
	cluster  uint64
	revision int64
}

// fence is a fencing token, with a write that passes only while its claim is held.
type fence struct {
	token int64
	write func(ctx context.Context, key string) (answer, error)
}

// tenure is the time for which one program believes that it holds a claim.
type tenure struct {
	fence
	claim   string
	limit   int // number of programs that may hold the claim together
	program string
	begin   time.Time
}

// span is the range of revisions at which the writes of a tenure have passed in one cluster.
type span struct {
	*tenure
	restored    bool // the cluster is the restored one
	first, last int64
}

// ledger records the fenced writes that have passed. Any number of goroutines may use it.
type ledger struct {
	original uint64 // id of the cluster before the disaster

	mu      sync.Mutex
	spans   []span
	highest int64 // revision of the original cluster
}

// record adds a write that has passed. It reports whether its tenure has begun in the restored cluster.
func (l *ledger) record(t *tenure, a answer) (fresh bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	restored := a.cluster != l.original
	if !restored {
		l.highest = max(l.highest, a.revision)
	}
	i := slices.IndexFunc(l.spans, func(s span) bool { return s.tenure == t && s.restored == restored })
	if i < 0 {
		i = len(l.spans)
		l.spans = append(l.spans, span{tenure: t, restored: restored, first: a.revision})
	}
	l.spans[i].last = a.revision
	return restored && t.token > l.highest
}

// read returns the spans, and the highest revision that the original cluster has answered with.
func (l *ledger) read() (spans []span, highest int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.spans), l.highest
}

// has reports whether a span fulfils a condition.
func (l *ledger) has(condition func(span) bool) bool {
	spans, _ := l.read()
	return slices.ContainsFunc(spans, condition)
}

// violations checks all writes. Each claim was taken in the restored state, so nobody may get one before free.
func (l *ledger) violations(free time.Time) (all []Violation) {
	spans, highest := l.read()
	for _, s := range spans {
		add := func(rule, format string, args ...any) {
			who := fmt.Sprintf("%s with token %d ", s.program, s.token)
			all = append(all, Violation{rule, s.claim, who + fmt.Sprintf(format, args...)})
		}
		var beside []string
		for _, other := range spans {
			switch {
			case other.claim != s.claim || other.restored != s.restored || other.first >= s.first:
			case other.last > s.first:
				beside = append(beside, fmt.Sprintf("%s with token %d", other.program, other.token))
			case s.limit == 1 && other.token > s.token:
				add(LowToken, "writes after %s with token %d", other.program, other.token)
			}
		}
		if len(beside) >= s.limit {
			add(Overlap, "writes at revision %d, beside %q", s.first, beside)
		}
		switch {
		case !s.restored:
		case s.token <= highest:
			add(LowToken, "writes to the restored cluster, although the old one has reached revision %d", highest)
		case s.begin.Before(free):
			add(TooEarly, "has begun %v too early", free.Sub(s.begin))
		}
	}
	return all
}
