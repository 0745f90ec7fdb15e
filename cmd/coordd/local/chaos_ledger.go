package local

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/pkg/keytext"
)

// These are the checks, in the order of the report.
const (
	writesCheck = iota
	watchCheck
	lockCheck
)

// ledger records what the load sees, and judges it. Any goroutine may use it.
type ledger struct {
	writes, events, turns atomic.Int64

	mu                       sync.Mutex
	sent, acknowledged, seen map[string]int64 // count the attempts, the writes and the events of each key
	revision                 int64            // is that of the last event
	violations               [3]string        // has the first one of each check
}

func newLedger() *ledger {
	return &ledger{sent: map[string]int64{}, acknowledged: map[string]int64{}, seen: map[string]int64{}}
}

// lock acquires the mutex, and returns the function that releases it.
func (l *ledger) lock() (unlock func()) {
	l.mu.Lock()
	return l.mu.Unlock
}

// violate records a violation. The caller holds the mutex.
func (l *ledger) violate(check int, format string, args ...any) {
	l.violations[check] = cmp.Or(l.violations[check], keytext.Sprintf(format, args...))
}

// violation returns ErrViolation if a check has failed.
func (l *ledger) violation() error {
	defer l.lock()()
	if l.violations != [3]string{} {
		return ErrViolation
	}
	return nil
}

// send records an attempt to write a key.
func (l *ledger) send(key string) {
	defer l.lock()()
	l.sent[key]++
}

// acknowledge records a write that has replaced a version of a key. That version confirms the unanswered writes which
// took effect. If they did not count, each of them would hide the loss of a later write.
func (l *ledger) acknowledge(key string, replaced int64) {
	defer l.lock()()
	l.acknowledged[key] = max(l.acknowledged[key], replaced) + 1
	l.writes.Add(1)
}

// promised returns the number of acknowledged writes of each key.
func (l *ledger) promised() map[string]int64 {
	defer l.lock()()
	return maps.Clone(l.acknowledged)
}

// read checks the pairs that a member has returned to a linearizable read, which began after the call of promised.
func (l *ledger) read(member string, promised map[string]int64, pairs []*kvpb.KeyValue) {
	defer l.lock()()
	versions := map[string]int64{}
	for _, kv := range pairs {
		versions[string(kv.Key)] = kv.Version
	}
	for key, n := range promised {
		if has := versions[key]; has < n || has > l.sent[key] {
			l.violate(writesCheck, "%s has %d writes of %s, but %d were acknowledged and %d sent",
				member, has, key, n, l.sent[key])
		}
	}
}

// event checks the next event of the watch. A deletion has the version 0.
func (l *ledger) event(kv *kvpb.KeyValue) {
	defer l.lock()()
	if last := l.seen[string(kv.Key)]; kv.ModRevision <= l.revision {
		l.violate(watchCheck, "an event of revision %d came after one of revision %d", kv.ModRevision, l.revision)
	} else if kv.Version != last+1 {
		l.violate(watchCheck, "the event for write %d of %q came after that for write %d", kv.Version, kv.Key, last)
	}
	l.revision = kv.ModRevision
	l.seen[string(kv.Key)] = kv.Version
	l.events.Add(1)
}

// hasEvents reports whether the events of all promised writes have come. If they are overdue, a gap is a violation.
func (l *ledger) hasEvents(promised map[string]int64, overdue bool) bool {
	defer l.lock()()
	for key, n := range promised {
		if l.seen[key] < n {
			if overdue {
				l.violate(watchCheck, "the event for write %d of %q has not come", n, key)
			}
			return false
		}
	}
	return true
}

// fenced checks a write by the holder of the lock with a token. replaced is the value before, or empty.
func (l *ledger) fenced(token int64, replaced []byte) {
	defer l.lock()()
	if other, _ := strconv.ParseInt(string(replaced), 10, 64); other > token { // Empty text gives 0.
		l.violate(lockCheck, "the holder with token %d still held the lock after the one with %d", token, other)
	}
}

// report returns a line for each check. A violation ends a run early, so the other checks then get no line.
func (l *ledger) report() (text string) {
	defer l.lock()()
	for check, name := range []string{"writes", "watch", "lock"} {
		if l.violations[check] != "" {
			text += "FAILED  " + name + ": " + l.violations[check] + "\n"
		}
	}
	return cmp.Or(text, fmt.Sprintf("ok  writes: all %d acknowledged writes are there, on each member\n"+
		"ok  watch: %d events came once and in order\nok  lock: one holder at a time, in %d turns\n",
		l.writes.Load(), l.events.Load(), l.turns.Load()))
}
