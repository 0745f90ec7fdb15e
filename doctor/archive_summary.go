package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/spelling"
)

// archiveLate is the time, besides two intervals, after which missing writes in the archive need attention.
const archiveLate = time.Minute

// archiveLevel is the lowest format level at which a cluster writes its archive.
const archiveLevel = 4

const notChecked = "is not checked yet"

// Archive is the state of the continuous archive.
type Archive struct {
	Location string `json:"location"`
	// NewestAge is the age of the newest write that can be restored, or nil if none is known.
	NewestAge *int64 `json:"newest_write_age_seconds"`
	Behind    int64  `json:"behind_seconds"` // time since which it may lack writes
	Trouble   string `json:"trouble"`        // "" if it works
	// Reason explains Trouble.
	Reason string `json:"reason,omitempty"`
	// Restorable is nil unless the voters have checked that a restore would return the recent state.
	Restorable *Restorable `json:"restorable"`

	// shortReason is set if Reason describes diverged timelines. It has only the cause.
	shortReason string
}

// Restorable describes the window that ends with the newest state of an archive.
type Restorable struct {
	Since      time.Time  `json:"since"`
	Encryption Encryption `json:"encryption"`
	CheckedAge int64      `json:"checked_age_seconds"`
}

// Encryption says who can read an archive.
type Encryption string

// The kinds of encryption.
const (
	encrypted       Encryption = "encrypted"
	partlyEncrypted Encryption = "partly encrypted" // the newest state is, but an earlier one is not
	notEncrypted    Encryption = "not encrypted"
)

// String describes the archive in one line.
func (a *Archive) String() string {
	text := "its newest write is unknown (see coordd backup list)"
	if a.NewestAge != nil {
		text = "newest write " + Span(time.Duration(max(*a.NewestAge, 2))*time.Second) + " old"
	}
	if a.Trouble != "" {
		return a.Trouble + "; " + text
	}
	if a.Behind >= 10 {
		return "catches up; " + text
	}
	return "works; " + text
}

// Verdict says in one line what a restore would return.
func (a *Archive) Verdict() string {
	switch r := a.Restorable; {
	case r != nil:
		return fmt.Sprintf("since %s, %s (checked %s ago)", r.Since.Local().Format(spelling.TimeLayout), r.Encryption,
			Span(time.Duration(max(r.CheckedAge, 2))*time.Second))
	case a.Trouble == "":
		return "unknown, because the release of the leader does not check that"
	}
	return "not confirmed: " + cmp.Or(a.Reason, a.Trouble)
}

// ShortVerdict is like Verdict. But if an operator must choose among diverged timelines, the member's reason describes
// each of them, which is too much for one line. The result then has only the cause.
func (a *Archive) ShortVerdict() string {
	if a.shortReason != "" {
		return "not confirmed: " + a.shortReason + " (see coordd doctor)"
	}
	return a.Verdict()
}

func (m *member) archive() *coorddpb.Archive { return m.Report.GetBackups().GetArchive() }

// archiving returns the members that have an archive.
func (c *cluster) archiving() []*member {
	return c.those(func(m *member) bool { return m.archive() != nil })
}

func late(a *coorddpb.Archive) bool {
	return a.GetBehindMs() > archiveLate.Milliseconds()+2*a.GetIntervalMs()
}

// summarizeArchive returns the state of the archive, or nil if no member has one.
func (c *cluster) summarizeArchive() *Archive {
	all := c.archiving()
	if len(all) == 0 {
		return nil
	}
	s := &Archive{Location: keytext.Printable(all[0].archive().Location)}
	if !c.serves() {
		s.Trouble = "waits for a leader"
		return s
	}
	a := c.leader.archive()
	if a.GetNewestUnixMs() != 0 {
		s.NewestAge = new(int64(max(c.leader.since(a.NewestUnixMs), 0).Seconds()))
	}
	switch s.Behind = a.GetBehindMs() / 1000; {
	case a == nil:
		s.Trouble = "the leader has no --backup-url"
		return s
	case c.leader.awaitsCheck():
	case a.Error != "":
		s.Trouble = "fails"
	case late(a):
		s.Trouble = "is " + Span(time.Duration(a.BehindMs)*time.Millisecond) + " behind"
	case a.Fork:
		s.Trouble = "has a fork"
	}
	s.Location = keytext.Printable(a.Location)
	if doubters := c.doubters(); len(doubters) > 0 {
		m := doubters[0]
		s.Reason = keytext.Printable("on " + m.name + ", " + m.problem())
		if u := m.archive().GetVerdict().GetUndecided(); u != nil {
			s.shortReason = keytext.Printable("on " + m.name + ", " + u.Cause)
		}
		s.Trouble = cmp.Or(s.Trouble, keytext.Printable(c.doubt(m)))
	} else if others := c.those(func(m *member) bool {
		return m.votes() && m.Report != nil && (m.archive() == nil || m.archive().Recipients != a.Recipients)
	}); len(others) > 0 {
		s.Trouble = cmp.Or(s.Trouble, keytext.Printable("differs on "+names(others)))
		s.Reason = "not all voters have --backup-url, and the same --backup-recipients"
	} else if slices.ContainsFunc(all, (*member).awaitsCheck) {
		s.Trouble = cmp.Or(s.Trouble, notChecked)
	} else if a.Verdict != nil && s.Trouble == "" {
		s.Restorable = restorable(a.Verdict)
	}
	return s
}

// awaitsCheck reports whether m has not checked the archive yet, and that is normal: within the last minute, it has
// started, or had no entries besides the one that founds a cluster.
func (m *member) awaitsCheck() bool {
	a, recent := m.archive(), m.within(archiveLate)
	needsLevel := advice.Kind(a.GetErrorKind()) == advice.ArchiveNeedsLevel
	rises := needsLevel && m.Report.MaxFormatLevel >= archiveLevel // as in a new cluster
	return a.GetVerdict() != nil && !a.Verdict.Checked && (a.Error == "" || rises) &&
		(millis(m.Report.UptimeMs) < archiveLate || len(recent) > 0 && recent[0].AppliedIndex <= 1)
}

// problem returns the reason for a bad verdict in one line, or "".
func (m *member) problem() string {
	if m.awaitsCheck() {
		return ""
	}
	return strings.ReplaceAll(m.archive().GetVerdict().GetProblem(), "\n", "; ")
}

// doubters returns the members with a bad verdict. If the leader has one, it explains those of the others.
func (c *cluster) doubters() []*member {
	switch {
	case !c.serves() || c.leader.archive() == nil:
		return nil
	case c.leader.problem() != "":
		return []*member{c.leader}
	}
	return c.those(func(m *member) bool { return m.problem() != "" })
}

// doubt returns the trouble of the archive for a member with a bad verdict.
func (c *cluster) doubt(m *member) string {
	text := "cannot be restored"
	if a := m.archive(); a.Error != "" {
		text = "fails"
	} else if !a.Verdict.Checked {
		text = notChecked
	}
	if m != c.leader {
		text += " on " + m.name
	}
	return text
}

func restorable(v *coorddpb.ArchiveVerdict) *Restorable {
	r := &Restorable{
		Since:      time.UnixMilli(v.SinceUnixMs + 999).Truncate(time.Second).UTC(),
		Encryption: notEncrypted,
		CheckedAge: v.AgeMs / 1000,
	}
	if v.Encrypted && v.PlainParts {
		r.Encryption = partlyEncrypted
	} else if v.Encrypted {
		r.Encryption = encrypted
	}
	return r
}
