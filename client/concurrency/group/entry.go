package group

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/protocol/groupkeys"
)

// maxAsked bounds the writes of a roll call. The entries of a crash loop are among the youngest.
const maxAsked = 16

// yieldTime is the time after which an instance that has yielded tries an even share again.
const yieldTime = 5 * time.Minute

// rollCall is the part that an instance has in the roll calls.
type rollCall struct {
	silent int64 // the lease of an older instance that has not answered it, or 0
	asked  bool  // a younger instance waits for its answer
}

// rollCall returns the part of the instance with a lease. Any write of an entry answers all entries that exist.
func (v *view) rollCall(lease int64) (c rollCall) {
	all := slices.DeleteFunc(slices.Clone(v.Instances), func(in groupkeys.Instance) bool { return !in.Answers })
	self := slices.IndexFunc(all, func(in groupkeys.Instance) bool { return in.Lease == lease })
	for i, in := range all {
		switch {
		case self < 0, i < self && self-i <= maxAsked && in.ModRevision < all[self].CreateRevision:
			c.silent = in.Lease
		case i > self && i-self <= maxAsked && in.Waits > 0 && all[self].ModRevision < in.CreateRevision:
			c.asked = true
		}
	}
	return c
}

// entry returns the value that the entry of this instance should have.
func (s *steps) entry(p plan, call rollCall) string {
	e := groupkeys.Entry[json.RawMessage]{Record: s.record}
	if e.Answers = s.count > 0; e.Answers && s.admit(call) {
		e.Shards, e.Failing = s.count, s.checkFailures(p)
		e.Yields = s.yields
	} else {
		e.Waits = s.count
	}
	value, _ := json.Marshal(e) // the record is valid JSON
	return string(value)
}

// admit reports whether the roll call of this instance has ended.
func (s *steps) admit(call rollCall) bool {
	count, _ := s.view.Count()
	s.admitted = s.admitted || call.silent == 0 || count == 0 || s.passed(s.began, 2*s.ttl)
	if !s.admitted && s.lasts(&s.unanswered, call.silent, s.ttl/4) {
		s.report(fmt.Errorf("the instance with lease %x does not answer and may have crashed, "+
			"so this instance runs no shards until that lease has expired", call.silent))
	}
	return s.admitted
}

// checkFailures updates s.yields, and reports whether shards are failing. Only a new error makes the instance yield.
// Otherwise, the first instance to recover from a common outage would get all shards.
func (s *steps) checkFailures(p plan) bool {
	failing, again := s.runs.failures()
	if failing > 0 && again && p.mayYield {
		if s.yields == nil {
			s.report(fmt.Errorf("shards keep failing here, so this instance leaves them to others for %v", yieldTime))
		}
		n := max(0, p.even-min(p.share, len(s.runs.active)-failing))
		s.yields = &n
		s.yielded = time.Now()
	}
	if s.yields != nil && s.passed(s.yielded, yieldTime) {
		s.yields = nil
	}
	return failing > 0
}
