package replica

import (
	"time"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/disk/pace"
)

// removalPace lets the removal of a compaction's rows yield to the WAL. With much data, its commits read and write
// scattered leaves for minutes. Each of them is a step of a [pace.Job]. During a pause, commits have only new rows.
//
// A pause leaves rows in the file for longer. So there is none while space is short, or while the next compaction is
// already waiting. Thus compactions keep up with the writes whenever they would without pauses.
//
// It belongs to the loop's goroutine.
type removalPace struct {
	quota int64 // 0 or less = none
	pacer *pace.Pacer

	job   *pace.Job // nil while nothing yields
	until time.Time // end of the pause
}

// pauses reports whether m must remove no further rows for now.
func (p *removalPace) pauses(m *apply.Machine) bool {
	_, used := m.Backend.Size()
	worked := m.Backend.TakeRemovalTime()
	mayWait := m.KV.RemovesRows() && !m.KV.CompactionWaits() && used >= m.Backend.Limits().ManyHeld && (p.quota <= 0 || used < p.quota/3*2)
	if !mayWait || !p.pacer.Settled(m.Backend.Limits().KnownFlushes) || worked > 0 && m.Backend.Space() == pace.Reserve { // a system call, so only after a commit
		p.job, p.until = nil, time.Time{}
		return false
	}
	return p.after(worked)
}

// after records commits with removals of the given duration, which may be 0. It reports whether a pause lasts.
func (p *removalPace) after(worked time.Duration) bool {
	if p.job == nil {
		p.job = p.pacer.Job()
	}
	if worked > 0 {
		// The next batch is filled during a commit. So one more commit removes rows after a pause has begun, and its
		// time is no part of the pause.
		left := max(time.Until(p.until.Add(worked)), 0)
		if pause := left + p.job.Worked(worked); pause > 0 {
			p.until = time.Now().Add(pause)
		}
	}
	return time.Now().Before(p.until)
}
