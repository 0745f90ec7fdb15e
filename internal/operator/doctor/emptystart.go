package doctor

// This file reports a cluster that has begun empty beside the scheduled snapshots of an earlier one. timelines.go does
// that for the archive. No step leads from the earlier data to this cluster.

import (
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/forming/lineage"
)

// earlierSnapshot is a snapshot of an earlier cluster, on the machine of a member.
type earlierSnapshot struct {
	*coorddpb.EarlierSnapshot
	on *member
}

func (s earlierSnapshot) cluster() lineage.Cluster {
	return lineage.Cluster{Origin: s.GetPosition().GetOrigin()}
}

func (s earlierSnapshot) String() string {
	text := fmt.Sprintf("%s on %s, up to entry %d", s.GetPath(), s.on.name, s.GetPosition().GetIndex())
	if ms := s.GetLastWriteUnixMs(); ms != 0 {
		text += ", last written " + time.UnixMilli(ms).Local().Format(spelling.TimeLayout)
	}
	return text
}

// earlierSnapshots returns the newest snapshot of each earlier cluster, on whichever machine it is.
func (c *cluster) earlierSnapshots() (all []earlierSnapshot) {
	for _, m := range c.representatives() {
		for _, reported := range m.Report.GetBackups().GetEarlier() {
			s := earlierSnapshot{reported, m}
			same := func(other earlierSnapshot) bool { return lineage.Relate(s.cluster(), other.cluster()).OneOrigin() }
			switch i := slices.IndexFunc(all, same); {
			case c.inLog(s.GetPosition()):
			case i < 0:
				all = append(all, s)
			case s.GetPosition().GetIndex() > all[i].GetPosition().GetIndex():
				all[i] = s
			}
		}
	}
	return all
}

// emptyStart describes the data without which this cluster has begun, or returns "".
func (c *cluster) emptyStart() string {
	if text := c.ignoredTimeline(); text != "" {
		return text
	}
	earlier := c.earlierSnapshots()
	if len(earlier) == 0 {
		return ""
	}
	text := fmt.Sprintf("This cluster has started WITHOUT the data of an earlier cluster in its --backup-dir (%v).", earlier[0])
	for _, s := range earlier[1:] {
		text += fmt.Sprintf(" One more cluster has a snapshot there (%v).", s)
	}
	return text
}

// emptyStarts reports the snapshots of earlier clusters, unless the archive has such a cluster, too.
func (e *exam) emptyStarts() {
	earlier := e.earlierSnapshots()
	if len(earlier) == 0 || e.ignoredTimeline() != "" {
		return
	}
	var next []Step
	if len(earlier) > 1 {
		next = append(next, Step{
			"Find out which snapshot has your data, since the others may come from empty starts, too. " +
				"Open each on its machine, such as this one on that of " + earlier[0].on.name + ":",
			"coordd backup open " + keytext.Operands(earlier[0].Path),
		})
	}
	for _, s := range earlier {
		next = append(next, e.returnStep(s.on, "To get the data of that snapshot back", "--use", s.Path))
	}
	next = append(next, e.afterReturn(earlier[0].on)...)
	e.add("empty-start", Urgent, e.emptyStart(),
		"Wiped members start empty, and clients then miss all earlier keys. "+
			"If you meant to begin anew, move the earlier snapshots out of --backup-dir, which ends this finding.", next...)
}

// returnStep returns the step that replaces an empty cluster with earlier data, which the flags of rebuild choose. The
// purpose has no final stop.
func (e *exam) returnStep(m *member, purpose string, flags ...string) Step {
	if e.inContainer(m) {
		return e.planStep(m, purpose, flags...)
	}
	if slices.Contains(flags, "--position") {
		flags = append(m.identityFlags(), flags...)
	}
	return Step{
		fmt.Sprintf("%s, stop all members, run this on the machine of %s, and start %[2]s. "+
			"It shows its plan, asks, and keeps the present files. %s:", purpose, m.name, AddSettings),
		e.onMachine(m, "rebuild", flags...),
	}
}

// afterReturn returns the steps that follow returnStep.
func (e *exam) afterReturn(m *member) []Step {
	copyBack := Step{
		"If clients have written to this cluster, copy their new keys from the directory that rebuild has kept. " +
			"See the preview:",
		e.command("revert", "", "--prefix", "--only-missing", "--dry-run", "--from-snapshot", "KEPT_DIR"),
	}
	if e.inContainer(m) {
		return []Step{copyBack}
	}
	return []Step{rejoinOthers, copyBack}
}
