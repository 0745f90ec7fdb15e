package backup

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/pkg/advice"
)

// Report describes the archive as this member sees it.
func (a *Archiver) Report() *coorddpb.Archive {
	committed, votes := a.Member.CommitIndex(), a.Member.Votes()
	a.mu.Lock()
	defer a.mu.Unlock()
	v := a.verdict
	r := &coorddpb.Archive{
		Location:   a.Archive.Location,
		Url:        a.Archive.URL,
		Recipients: a.Archive.Recipients,
		IntervalMs: a.Policy.Interval.Milliseconds(),
		Error:      message(cmp.Or(a.Withhold, a.failures[logging].err, a.failures[basing].err, a.failures[probing].err)),
		TidyError:  message(a.failures[tidying].err),
		GapUnixMs:  unixMs(a.gap),
		OnDataDisk: v.onDataDisk,
		EndError:   message(a.sighted.err),
	}
	if at := a.sighted.at; at.Origin != 0 {
		r.End = &coorddpb.LogPosition{Origin: at.Origin, Index: at.Index, CommitIndex: at.Index}
	}
	if s := a.session; s != nil {
		r.Writing = true
		r.Fork = v.fork
		r.Shared = v.shared
		r.TidyError = cmp.Or(r.TidyError, message(s.doubt))
		r.NewestUnixMs = unixMs(s.restorable)
		if s.lacks(committed) {
			r.BehindMs = max(time.Since(s.complete).Milliseconds(), 1)
		}
		if s.snapshot != nil {
			r.Position = s.end.String()
		}
	}
	if votes {
		problem := a.problem(r)
		r.Verdict = &coorddpb.ArchiveVerdict{
			Problem:     message(problem),
			Undecided:   undecided(problem),
			SinceUnixMs: unixMs(v.since),
			Encrypted:   v.encrypted,
			PlainParts:  v.plain,
			Others:      describeCompetitors(v.competitors),
		}
		if !v.began.IsZero() {
			r.Verdict.Checked = true
			r.Verdict.AgeMs = time.Since(v.began).Milliseconds()
		}
	}
	return r
}

var kinships = map[archive.Kinship]coorddpb.ArchiveTimeline_Kinship{
	archive.Unordered:   coorddpb.ArchiveTimeline_UNORDERED,
	archive.Replacement: coorddpb.ArchiveTimeline_REPLACEMENT,
	archive.Replaced:    coorddpb.ArchiveTimeline_REPLACED,
	archive.Ignored:     coorddpb.ArchiveTimeline_IGNORED,
}

func describeCompetitors(competitors []archive.Competitor) (all []*coorddpb.ArchiveTimeline) {
	for _, r := range competitors {
		all = append(all, &coorddpb.ArchiveTimeline{
			Position:      r.End.String(),
			ChangedUnixMs: unixMs(r.LastChange),
			Kinship:       kinships[r.Kinship],
		})
	}
	return all
}

// problem adds to the last check what has happened since. The caller has the lock.
func (a *Archiver) problem(r *coorddpb.Archive) error {
	v, s := a.verdict, a.session
	switch behind := time.Duration(r.BehindMs) * time.Millisecond; {
	case r.Error != "":
		return errors.New(r.Error)
	case s != nil && s.window != 0 && s.snapshot == nil:
		return errors.New("the leader is writing the snapshot that a restore needs")
	case behind > a.Policy.Review+2*a.Policy.Interval:
		return fmt.Errorf("the archive lacks the writes of the last %v", behind.Round(time.Second))
	case v.began.IsZero():
		return errors.New("this member has not checked the archive yet")
	case v.problem == nil && time.Since(v.began) >= 2*a.Policy.Review:
		return fmt.Errorf("the last check of the archive is %v old", time.Since(v.began).Round(time.Second))
	}
	return v.problem
}

// undecided returns the parts of a problem with diverged timelines, or nil for any other problem.
func undecided(problem error) *coorddpb.UndecidedTimelines {
	e, ok := errors.AsType[*advice.Error](problem)
	if !ok || e.Kind != advice.TimelinesDiverged {
		return nil
	}
	return &coorddpb.UndecidedTimelines{Cause: advice.WithoutRemedy(e).Error(), Description: e.Reason.Error()}
}

// Failures returns the number of failed attempts to use the archive.
func (a *Archiver) Failures() (n uint64) {
	a.locked(func() { n = a.failed })
	return n
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func unixMs(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
