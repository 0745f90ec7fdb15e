package doctor

import (
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/keytext"
)

// archiveLate is the time, besides two intervals, after which missing writes in the archive need attention.
const archiveLate = time.Minute

// Archive is the state of the continuous archive.
type Archive struct {
	Location string `json:"location"`
	// NewestAge is the age of the newest write that can be restored, or nil if none is known.
	NewestAge *int64 `json:"newest_write_age_seconds"`
	Behind    int64  `json:"behind_seconds"` // time since which it may lack writes
	Trouble   string `json:"trouble"`        // "" if it works
}

// String describes the archive in one line.
func (a *Archive) String() string {
	text := "nothing is known to be archived"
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
	case a.Error != "":
		s.Trouble = "fails"
	case late(a):
		s.Trouble = "is " + Span(time.Duration(a.BehindMs)*time.Millisecond) + " behind"
	case a.Fork:
		s.Trouble = "has a fork"
	}
	s.Location = keytext.Printable(a.Location)
	return s
}

// archive reports an archive that lacks writes, or will lack them after the next election.
func (e *exam) archive() {
	all := e.archiving()
	if len(all) == 0 {
		return
	}
	const risk = "After the loss of the cluster, the writes that the archive lacks would be lost."
	list := Step{Text: "See the periods that can be restored with `coordd backup list`, and the value of --backup-url."}
	save := Step{"Save a snapshot now, on another machine:", e.save("backup.db")}
	e.archiveDiffers(all[0])
	for _, m := range all {
		a := m.archive()
		cause := strings.ReplaceAll(a.Error, "\n", "; ") // of several errors
		switch behind := Span(time.Duration(a.BehindMs) * time.Millisecond); {
		case a.Error != "" && m == e.leader:
			e.add("archive-fails", Urgent, fmt.Sprintf("%s cannot write the archive: %s.", m.name, cause), risk,
				Step{Text: "Correct that error. The member keeps trying, and holds the missing writes while its disk has room."}, save)
		case a.Error != "":
			e.add("archive-fails", Urgent, fmt.Sprintf("%s cannot use the archive: %s.", m.name, cause),
				"No writes would be archived while it leads.", Step{Text: "Correct that error. The member keeps trying."})
		case late(a):
			e.add("archive-behind", Urgent, fmt.Sprintf("The archive lacks the writes of the last %s.", behind), risk,
				Step{Text: "Wait if the leader is writing its first snapshot there. Otherwise the link to the archive is too slow for the writes."}, save)
		}
		if a.Fork {
			e.add("archive-fork", Urgent, "Another side of this cluster, or a copy of a member, has written to the archive.",
				"A restore must choose a side, an automatic one waits, and old objects are not deleted.",
				list, Step{Text: "Stop the other side, and delete its period with `coordd backup delete` when you are sure that you do not need it."})
		}
		if a.Shared {
			e.add("archive-shared", Urgent, "The archive also has another cluster, and this one has not begun with its data.",
				"This cluster may have started empty by mistake. A restore must choose a cluster, and an automatic one waits.",
				list, Step{Text: "Restore the other cluster, or give each its own --backup-url, or delete its periods with `coordd backup delete`."})
		}
		if a.GapUnixMs != 0 && m.since(a.GapUnixMs) < day {
			e.add("archive-gap", Advice, fmt.Sprintf("%s has found a gap in the archive, %s ago.", m.name, Span(m.since(a.GapUnixMs))),
				"The times in the gap cannot be restored. The leader writes a new snapshot for those after it.", list)
		}
		if a.TidyError != "" && !a.Fork {
			e.add("archive-grows", Advice, fmt.Sprintf("%s cannot merge or delete objects of the archive: %s.", m.name, a.TidyError),
				"The archive keeps growing.", Step{Text: "Correct that error. If an object is damaged, check what can be restored with `coordd backup verify`."})
		}
	}
}

// archiveDiffers reports voters whose archive is not that of the leader, or of the given member if that has none.
func (e *exam) archiveDiffers(model *member) {
	if e.serves() && e.leader.archive() != nil {
		model = e.leader
	}
	want := model.archive()
	if others := e.those(func(m *member) bool {
		return m.votes() && m.Report.GetRelease() != "" && (m.archive().GetLocation() != want.Location || m.archive().Recipients != want.Recipients)
	}); len(others) > 0 {
		e.add("archive-differs", Urgent, fmt.Sprintf("The archive of %s is %s. Its place or its recipients differ for %s.", model.name, want.Location, names(others)),
			"Only the leader writes the archive. While such a member leads, writes are missing there, or need another identity.",
			Step{Text: "Give all voters the same --backup-url and --backup-recipients, and restart them one at a time."})
	}
}
