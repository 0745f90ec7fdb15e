package applyloop

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/pkg/pace"
)

const (
	// removalTimeout is the time without a step after which a removal counts as stopped.
	removalTimeout = 5 * time.Second
	// waitLogInterval is the shortest time between two log lines about the same reason.
	waitLogInterval = 10 * time.Minute
)

// explanations describe each reason to an operator.
var explanations = [reasons]struct{ because, advice string }{
	longRead: {"a backup, a snapshot or a check of the data is reading the data file",
		"Let the read finish. If a client that saves a snapshot hangs, end that client."},
	defragmenting: {"a defragmentation is copying the data file", "Let the defragmentation finish."},
	catchingUp:    {"the member is catching up", "Let it catch up. If it stays behind, check its disk and its network."},
	slowWAL:       {"fsyncs of the WAL are slower than usual", "If writes are slow, check the load of the disk."},
	unchecked:     {"the data file is still being checked after the start", "Let the check finish. A restart begins it again."},
	commitFull:    {"a commit of the data file has not finished", "Check the load and the free space of the disk."},
	damaged:       {"the data file is damaged", "Keep the other members running, so that they can repair it."},
}

// compaction is what the loop knows about compactions. Except for the atomic fields, it belongs to its goroutine.
type compaction struct {
	waiters atomic.Int32                // calls of WaitCompacted
	wait    atomic.Pointer[removalWait] // nil unless the removal waits

	state  removalState
	more   bool               // the result of the last step
	job    *pace.Job          // whose steps are the commits with removals; nil unless the removal may pause
	logged [reasons]time.Time // when each reason was last logged
}

// removalWait never changes once it is stored.
type removalWait struct {
	why   reason
	since time.Time
}

// compact does the next step of a compaction, if there is one and it need not wait. Then it commits if that is due.
func (l *Loop) compact(m *apply.Machine) error {
	c, f := &l.compaction, l.removalFacts(m)
	rows, why, next := decideRemoval(f, c.state)
	if c.state.ceiling == 0 && next.ceiling > 0 {
		l.o.Logger.Info("postponed the rest of a compaction until a backup, a snapshot, a catch-up, a defragmentation or a check of the data has ended",
			zap.Int64("current-db-size-in-use-bytes", f.used), zap.Int64("at-the-latest-at-bytes", next.ceiling))
	}
	c.state = next
	l.publishWait(why)
	before := m.KV.Removed()
	if rows > 0 {
		if c.more = m.CompactStep(rows); c.more {
			l.o.Pacer.Busy()
		}
		if c.more && !f.removing && !m.KV.RemovesRows() {
			c.state.rested = endOfRest(f.now, time.Now())
		}
		l.o.Meter.Compacted(f.now, m.KV.Removed()-before, c.more)
	}
	if next.overdue || f.Queued+int(m.KV.Removed()-before) >= next.perCommit { // or it would wait for the batch's interval
		if err := m.Commit(false); err != nil {
			return err
		}
	}
	return m.CommitIfDue()
}

// removalFacts collects the facts for a decision, and reports the latest commits to the pacer.
func (l *Loop) removalFacts(m *apply.Machine) removalFacts {
	c := &l.compaction
	f := removalFacts{
		Removals: m.Backend.Removals(),
		limits:   m.Backend.Limits(),
		step:     l.o.CompactionBatch,
		quota:    l.o.QuotaBytes,
		idle:     !c.more,
		removing: m.KV.RemovesRows(),
		next:     m.KV.CompactionWaits(),
		awaited:  c.waiters.Load() > 0,
		now:      time.Now(),
	}
	worked := f.Last.TotalTime - c.state.seen.TotalTime
	if _, f.used = m.Backend.Size(); f.removing && f.used >= f.limits.ManyHeld {
		f.behind = l.o.Behind != nil && l.o.Behind()
		f.settled = l.o.Pacer.Settled(f.limits.KnownFlushes)
		f.reserve = (f.behind || worked > 0) && m.Backend.Space() == pace.Reserve // a system call, so only if it matters
	}
	switch {
	case !f.mayPause():
		c.job = nil
	case c.job == nil:
		c.job = l.o.Pacer.Job()
	case worked > 0:
		f.pause = c.job.Worked(worked)
	}
	return f
}

// publishWait publishes why the removal waits, and logs a wait that lasts. It logs a pause at once, since pauses are
// short but add up.
func (l *Loop) publishWait(why reason) {
	c := &l.compaction
	if why == proceeds {
		c.wait.Store(nil)
		return
	}
	now := time.Now()
	if w := c.wait.Load(); w == nil || w.why != why {
		c.wait.Store(&removalWait{why, now})
	}
	because, advice, waited := l.CompactionWait()
	if (waited >= removalTimeout || why == slowWAL) && now.Sub(c.logged[why]) >= waitLogInterval {
		c.logged[why] = now
		l.o.Logger.Info("a compaction waits because "+because, zap.Duration("waited", waited), zap.String("advice", advice))
	}
}

// CompactionWait returns why a compaction removes no rows, what an operator can do, and for how long that reason has
// held. All are zero if no compaction waits.
func (l *Loop) CompactionWait() (because, advice string, waited time.Duration) {
	w := l.compaction.wait.Load()
	if w == nil {
		return "", "", 0
	}
	return explanations[w.why].because, explanations[w.why].advice, time.Since(w.since)
}

// stopped reports whether the removal has waited long for other work than its own. w may be nil.
func (w *removalWait) stopped() bool {
	return w != nil && w.why != slowWAL && w.why != unchecked && time.Since(w.since) >= removalTimeout
}
