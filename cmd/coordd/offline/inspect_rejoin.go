package offline

import (
	"errors"
	"strings"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/wal"
)

// damagedDirectory reports whether err shows damage after which a member gets the data from the others when it is
// started.
func damagedDirectory(err error) bool {
	return errors.Is(err, wal.ErrCorrupt) ||
		errors.Is(err, backend.ErrChanged) ||
		errors.As(err, new(*backend.DamagedError))
}

// rejoinStep returns the step that lets the stopped member in d rejoin its cluster after damage.
func rejoinStep(d datadir.Dir) doctor.Step {
	const rejoins = "If the other members have a quorum, it gets the data from them and rejoins automatically, or its log says why not (docs/recovery.md#a-member-does-not-start)."
	kept, _ := d.OldFiles().Summarize() // the member's log names files that are missed here
	if kept.Files == 0 {
		return doctor.Step{Text: "Check the disk, and start the member. " + rejoins}
	}
	again := "The member was damaged before, and does not rejoin while it has the old files " + strings.Join(kept.Patterns, " and ") + ". Replace the disk. "
	if !kept.CaughtUp {
		return doctor.Step{Text: again + "If the disk is healthy, move these files to a safe place instead, and start the member. " + rejoins}
	}
	words := []string{"coordd", "remove-damaged", "--data-dir", d.Root}
	if d.WAL != "" {
		words = append(words, "--wal-dir", d.WAL)
	}
	return doctor.Step{
		Text:    again + "If the disk is healthy, remove these files instead, and start the member. " + rejoins + " To remove them:",
		Command: keytext.Command(words...),
	}
}
