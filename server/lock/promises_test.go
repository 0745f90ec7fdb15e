package lock

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/api/kvpb"
)

// This file is a plain model of what the service promises. It knows nothing of guards, sessions and caches. It compares
// what callers have done and were told with the times at which their keys came and went.

// never is the time of something that has not happened.
const never = time.Duration(math.MaxInt64)

// span is a period, in the time since the start of a run.
type span struct{ from, to time.Duration }

func (s span) overlaps(o span) bool { return s.from <= o.to && o.from <= s.to }

// keyLife is the life of an owner key.
type keyLife struct {
	span
	lease int64
}

// callRecord is a call of Lock, Campaign or Hold.
type callRecord struct {
	lease    int64 // 0 if the call only follows a key
	member   int
	shared   bool
	delay    time.Duration
	releases bool // the call is a stream whose end releases the lock
	begin    time.Duration
	token    int64         // 0 until an answer names the key
	named    time.Duration // time of the first such answer
	until    time.Duration // the latest time that an answer has promised
	ended    time.Duration // when the stream got the right to release the lock
}

// promise is an answer that says that the caller holds the lock, from span.from until span.to.
type promise struct {
	span
	*callRecord
}

func (p promise) String() string {
	return fmt.Sprintf("lease %d got token %d at %v from member %d, until %v and with a delay of %v",
		p.lease, p.token, p.from, p.member, p.to, p.delay)
}

// record is all that has happened to one lock.
type record struct {
	start time.Time
	limit int // the number of holders that do not share

	mu       sync.Mutex
	keys     map[int64]*keyLife // by token
	calls    []*callRecord
	promises []promise
	revokes  map[int64][]*span       // calls of LeaseRevoke, by lease
	unlocks  map[int64]time.Duration // begin of the first Unlock, by token
	cuts     map[int][]span          // times in which the others have gone on without a member
}

func newRecord(limit int) *record {
	return &record{
		start:   time.Now(),
		limit:   limit,
		keys:    map[int64]*keyLife{},
		revokes: map[int64][]*span{},
		unlocks: map[int64]time.Duration{},
		cuts:    map[int][]span{},
	}
}

// note calls f with the current time, under the mutex.
func (r *record) note(f func(now time.Duration)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(time.Since(r.start))
}

// event notes a change of an owner key, unless another member has applied it before. tokens has the current token of
// each key at the member that reports the event.
func (r *record) event(ev *kvpb.Event, tokens map[string]int64) {
	kv := ev.GetKv()
	r.note(func(now time.Duration) {
		if ev.GetType() == kvpb.Event_DELETE {
			if k := r.keys[tokens[string(kv.GetKey())]]; k != nil {
				k.to = min(k.to, now)
			}
			return
		}
		if parseMode(kv.GetValue()).guards != 0 {
			return
		}
		tokens[string(kv.GetKey())] = kv.GetCreateRevision()
		if r.keys[kv.GetCreateRevision()] == nil {
			r.keys[kv.GetCreateRevision()] = &keyLife{span{now, never}, kv.GetLease()}
		}
	})
}

// answer notes an answer that names the key of a call.
func (r *record) answer(c *callRecord, token, remainingMs int64, holds bool) {
	r.note(func(now time.Duration) {
		until := now + time.Duration(remainingMs)*time.Millisecond
		c.token = token
		c.named = min(c.named, now)
		c.until = max(c.until, until)
		if holds {
			r.promises = append(r.promises, promise{span{now, until}, c})
		}
	})
}

// lost notes that a stream has reported a loss. That may release the lock only after the time that the stream has
// promised.
func (r *record) lost(c *callRecord) {
	r.note(func(now time.Duration) {
		if now >= c.until {
			c.ended = min(c.ended, now)
		}
	})
}

// broken returns the promises that were not kept.
func (r *record) broken() (faults []string) {
	for _, p := range r.promises {
		k := r.keys[p.token]
		// An answer without remaining time may come from a member that has not applied the expiry yet.
		if k.to < p.to && p.from < p.to && !r.gaveUp(p.token) {
			faults = append(faults, fmt.Sprintf("TTL: %v, but the key was deleted at %v", p, k.to))
		}
		if ahead := r.ahead(p); len(ahead) >= r.limit {
			faults = append(faults, fmt.Sprintf("exclusion: %v, but the tokens %v were in the queue", p, ahead))
		} else if delayed := r.delayed(p); len(ahead)+len(delayed) >= r.limit {
			faults = append(faults, fmt.Sprintf("delay: %v, within the delay of the tokens %v", p, delayed))
		}
	}
	return faults
}

// unlocked reports whether Unlock may have deleted a key.
func (r *record) unlocked(token int64) bool {
	begin, ok := r.unlocks[token]
	return ok && begin <= r.keys[token].to
}

// gaveUp reports whether the owner of a key may have caused its deletion.
func (r *record) gaveUp(token int64) bool {
	k := r.keys[token]
	revoked := slices.ContainsFunc(r.revokes[k.lease], func(call *span) bool { return call.overlaps(span{k.to, k.to}) })
	return revoked || r.unlocked(token) || slices.ContainsFunc(r.calls, func(c *callRecord) bool {
		return c.releases && c.token == token && c.ended <= k.to && !r.superseded(c)
	})
}

// superseded reports whether a later call has taken over the key of a stream before that has ended.
func (r *record) superseded(stream *callRecord) bool {
	return slices.ContainsFunc(r.calls, func(c *callRecord) bool {
		return c.token == stream.token && c.lease != 0 && c.begin > stream.named && c.named < stream.ended
	})
}

// conflicts reports whether a key is older than that of p, and does not share the lock with it.
func (r *record) conflicts(token int64, p promise) bool {
	return token < p.token && !(p.shared && isReader(r.keys[token].lease))
}

// ahead returns the conflicting keys that existed at the time of p.
func (r *record) ahead(p promise) (tokens []int64) {
	for token, k := range r.keys {
		if r.conflicts(token, p) && k.to > p.from {
			tokens = append(tokens, token)
		}
	}
	return tokens
}

// delayed returns the conflicting keys whose holders had lost the lock less than their delay before p.
func (r *record) delayed(p promise) (tokens []int64) {
	for _, earlier := range r.promises {
		lost := r.keys[earlier.token].to
		if !r.conflicts(earlier.token, p) || lost > p.from || lost+earlier.delay <= p.from || r.unlocked(earlier.token) {
			continue
		}
		// A member cannot keep a delay while it is cut off for longer than that.
		cutOff := slices.ContainsFunc(r.cuts[earlier.member], func(cut span) bool {
			return cut.to-cut.from > earlier.delay && cut.overlaps(span{earlier.from, p.from})
		})
		if !cutOff && !slices.Contains(tokens, earlier.token) {
			tokens = append(tokens, earlier.token)
		}
	}
	return tokens
}

// isReader reports whether the caller with a lease shares the lock, if the lock has readers.
func isReader(lease int64) bool { return lease%2 == 0 }
