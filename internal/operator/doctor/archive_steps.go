package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/keytext"
)

// This file has the steps whose commands name the archive.

// archiveURL returns the URL of the archive of m, or a placeholder, and a sentence about what the operator must add.
// Release 0.6 reports only the location, without the parameters of a bucket. No URL has a password, because members
// refuse such a one.
func (m *member) archiveURL() (url, hint string) {
	if url = m.archive().GetUrl(); url != "" {
		return url, ""
	}
	url = m.archive().GetLocation()
	if strings.HasPrefix(url, "s3://") {
		hint = "If --backup-url has parameters, such as ?endpoint=, add them to the URL"
	}
	return cmp.Or(url, "URL"), hint
}

// archiveStep returns a step with a command that ends with the URL of the archive of m. The text has no final stop.
func (m *member) archiveStep(text string, words ...string) Step {
	url, _ := m.archiveURL()
	return Step{m.withURLHint(text), keytext.Command(slices.Concat([]string{"coordd"}, words, []string{url})...)}
}

// withURLHint completes the text of a step whose command has the URL of the archive of m.
func (m *member) withURLHint(text string) string {
	if _, hint := m.archiveURL(); hint != "" {
		text += ". " + hint
	}
	return text + ":"
}

// listArchive returns the step that lists the archive of m.
func (m *member) listArchive() Step {
	return m.archiveStep("List the restore windows", "backup", "list")
}

// verifyArchive returns a step that replays the archive of m.
func (m *member) verifyArchive(text string) Step {
	return m.archiveStep(text, append([]string{"backup", "verify"}, m.identityFlags()...)...)
}

// identityFlags returns the flags that decrypt the archive of m. The file is the operator's, so it is a placeholder.
func (m *member) identityFlags() []string {
	if m.archive().GetRecipients() == 0 {
		return nil
	}
	return []string{"--identity-file", "IDENTITY_FILE"}
}

// chooseOwnLine returns the step that makes restores take this cluster. Only the member that writes the archive knows
// the position.
func (e *exam) chooseOwnLine(m *member, text string) Step {
	position := "POSITION"
	if writers := e.those(func(w *member) bool { return w.archive().GetPosition() != "" }); len(writers) > 0 {
		m, position = writers[0], writers[0].archive().Position
	} else {
		text += fmt.Sprintf(". Take the last restore point that begins with %016x from the column POSITION of "+
			"coordd backup list", e.GetOrigin())
	}
	step := m.archiveStep(text, "backup", "choose")
	step.Command += " " + keytext.Command("--position", position)
	return step
}

// chooseLine returns the steps for an archive with several lines. Only the operator knows which one has the right data.
func (e *exam) chooseLine(m *member) []Step {
	lines := fmt.Sprintf("Compare the timelines. The restore points of this cluster begin with %016x.", e.GetOrigin())
	if problem, _, _ := strings.Cut(m.problem(), "; `"); problem != "" {
		lines += fmt.Sprintf(" %s reports: %s", m.name, sentence(problem))
	}
	url, _ := m.archiveURL()
	compare := append([]string{"revert", "", "--prefix", "--dry-run", "--from-backup", url, "--position", "OTHER_POSITION"}, m.identityFlags()...)
	return []Step{m.listArchive(), {Text: lines},
		{m.withURLHint("See how the keys of the other timeline differ, with its restore point from the list. " +
			"This changes nothing"), e.command(compare...)},
		{Text: "Stop the cluster that should not write here, which may be this one, or give it another --backup-url."},
		{Text: "If this cluster should have the data of the other timeline, stop all members, and run " +
			"`coordd rebuild --position OTHER_POSITION` on one machine " +
			"(docs/backup.md#choose-a-timeline)."},
		e.chooseOwnLine(m, "Otherwise record that restores take this cluster. "+
			"That deletes nothing, and you can choose again with a restore point of another timeline")}
}
