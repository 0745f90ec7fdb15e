package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// CheckRequests is the number of requests that a check aims at, besides the further pages of its listing.
const CheckRequests = 10

// Verdict says whether a restore without options would reach a position.
type Verdict struct {
	Problem error // why it would not, or nil

	// Period has the position, or is nil. It may lack the logs before its last base.
	Period *Period
	// Mergeable has those logs of Period that no other side of a fork needs.
	Mergeable *Period
	// Beyond is the end of a later period of the same origin that is not known as a fork, or zero.
	Beyond Position
	// Lost is set if objects that lead to the position are missing or damaged. OtherKey is set if some are for other
	// recipients. A new base cures both.
	Lost     error
	OtherKey bool
	Fork     bool // the cluster of the position has another side that has not yielded
	Shared   bool // another cluster has a newest state
	Plain    bool // a base of any cluster is not encrypted
	// Rivals is empty unless Period can be restored.
	Rivals []Rival
	// Successors are the clusters that seem to take the place of that of the position, and lack [Archive.NoteAlive].
	// Unopposed are those that lack [Archive.NoteRival].
	Successors, Unopposed []uint64
	EmptyOrigins          []uint64 // origins for [Archive.Prune], as `backup delete` of release 0.4 leaves them
	// Requests counts the requests that the check has made.
	Requests int
}

// Check makes the choice of a restore without options, and reads some of the objects that it needs. A position without
// a print stands for any state of its origin.
func (s *Survey) Check(ctx context.Context, want Position) (v Verdict) {
	if err := s.Archive.CheckVolume(ctx); err != nil {
		return Verdict{Problem: err}
	}
	s.requests = 0
	for range 3 { // a leader may merge logs meanwhile
		c, err := s.catalog(ctx, s.Archive.counting(&s.requests), want)
		if v = (Verdict{Problem: err}); err == nil {
			v = s.judge(ctx, c, want)
			s.keep(c)
		}
		// A claim does not count if the log with its position has vanished.
		stale := err == nil && slices.ContainsFunc(c.Clusters, (*Cluster).stale)
		if !stale && !Vanished(v.Problem) {
			break
		}
	}
	v.Requests = s.requests
	return v
}

func (s *Survey) judge(ctx context.Context, c *Catalog, want Position) (v Verdict) {
	own := c.cluster(want.Origin)
	v.Shared = slices.ContainsFunc(c.ends(), func(p *Period) bool { return p.End().Origin != want.Origin })
	for _, p := range c.periods() {
		v.Plain = v.Plain || slices.ContainsFunc(p.Bases, func(b Base) bool { return b.Recipients == 0 })
	}
	if own == nil {
		v.Lost = fmt.Errorf("%s has nothing of this cluster", c.Location)
		v.Problem = v.Lost
		return v
	}
	for _, later := range c.Clusters {
		if c.succeeds(later, own) && !c.noted(own, outlives, later) {
			v.Successors = append(v.Successors, later.Origin)
		}
		if c.succeeds(later, own) && !c.noted(own, rivals, later) {
			v.Unopposed = append(v.Unopposed, later.Origin)
		}
	}
	for _, p := range own.Periods {
		has, err := presumed(c.Has(ctx, p, want))
		if err != nil {
			return Verdict{Problem: err}
		}
		if has || want.Print == 0 {
			v.Period = p
		}
	}
	v.Fork = slices.ContainsFunc(own.Periods, func(p *Period) bool { return p.Fork && p != v.Period && c.next[p] == nil })
	if c.running = v.Period; v.Period != nil {
		if v.Mergeable = own.unshared(v.Period); v.Period != own.last() && !v.Period.Fork {
			v.Beyond = own.last().End()
		}
	}
	var unusable error
	switch {
	case v.Period == nil:
		v.Lost = fmt.Errorf("%s lacks the newest writes, up to the restore point %v", c.Location, want)
	case len(v.Period.Bases) == 0:
		v.Lost = fmt.Errorf("%s lacks the snapshot or some entries before the restore point %v", c.Location, want)
	case !onlyFor(c.Recipients, v.Period.lastBase(), c.notes):
		v.OtherKey = true
		unusable = errors.New("the newest state was not written for the --backup-recipients of this member")
	default:
		if unusable = s.sampler.read(ctx, c.Archive, v.Period); errors.Is(unusable, ErrDamaged) {
			v.Lost = unusable
		}
	}
	if v.Lost == nil {
		v.Rivals = c.rivalsOf(v.Period)
	}
	plan, err := c.Choose(ctx, Target{})
	if err == nil && plan.Period != v.Period {
		lines := slices.DeleteFunc([]*Period{plan.Period, v.Period}, func(p *Period) bool { return p == nil })
		err = c.undecided(fmt.Sprintf("a restore would choose the restore point %v, which another cluster has written", plan.Period.End()), lines)
	}
	if v.Problem = cmp.Or(v.Lost, err, unusable); v.Problem == nil {
		v.EmptyOrigins = c.emptyOrigins
	}
	return v
}

// unshared returns p without the logs that another side of a fork may need.
func (c *Cluster) unshared(p *Period) *Period {
	if !p.Fork {
		return p
	}
	logs := slices.Clone(p.Logs)
	for _, other := range c.Periods {
		logs = slices.DeleteFunc(logs, func(l Log) bool { return other != p && other.Fork && l.From.Index < other.End().Index })
	}
	return &Period{Logs: logs}
}
