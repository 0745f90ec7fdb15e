package doctor

import (
	"fmt"

	"github.com/coordd/coordd/pkg/keytext"
)

// autoRejoins reports members that still have the old files from an automatic rejoin after damage.
func (e *exam) autoRejoins() {
	for _, m := range e.those((*member).hasOldFiles) {
		e.add("member-returned", Advice, fmt.Sprintf("The files of %s were damaged, and it has rejoined with a "+
			"new id.%s", m.name, m.oldFiles()),
			"It has kept the old files. While they exist, further damage stops the member.",
			Step{"Check the disk on the machine of " + m.name + ":", "dmesg -T | tail -n 50"}, m.removeOldFiles())
	}
}

func (m *member) hasOldFiles() bool { return len(m.Report.GetDamagedFiles()) > 0 }

// oldFiles returns a sentence about the old files of m, with a space before it, or "" if there are none.
func (m *member) oldFiles() string {
	switch {
	case !m.hasOldFiles():
		return ""
	case m.Report.DamagedBytes == 0:
		return fmt.Sprintf(" %s still has its old files *.damaged.", m.name)
	}
	return fmt.Sprintf(" The old files *.damaged of %s take %s.", m.name, size(m.Report.DamagedBytes))
}

// removeOldFiles returns the step that removes the old files of m, which must have some.
func (m *member) removeOldFiles() Step {
	r := m.Report
	words := []string{"coordd", "remove-damaged", "--data-dir", m.dataDir()}
	if wal := r.GetSetup().GetWalDir(); wal != "" {
		words = append(words, "--wal-dir", wal)
	}
	text := m.name + " has caught up. To remove its old files, run this on its machine:"
	if !r.DamagedRemovable {
		text = "The old files must stay until " + m.name + " has caught up. If it lacks the room for that, enlarge its disk. Afterwards, run this on its machine:"
	}
	return Step{text, keytext.Command(words...)}
}

// withOldFiles returns steps that make room on the disk of m. Those for its old files come first, if it has any.
func (m *member) withOldFiles(next ...Step) []Step {
	if !m.hasOldFiles() {
		return next
	}
	return append([]Step{m.removeOldFiles()}, next...)
}
