package offline

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/spelling"
	"github.com/coordd/coordd/pkg/vfs"
)

// overrule reads the record of the member every choicePoll, for at most choiceWait.
const choicePoll, choiceWait = 100 * time.Millisecond, 10 * time.Second

// The states of an archivedChoice.
const (
	choicePending  = "pending"
	choiceRecorded = "recorded"
	choiceDeclined = "not_recorded"
)

// archivedChoice is what has become of an order of overrule in the archive of the member.
type archivedChoice struct {
	State     string `json:"state"`
	Successor string `json:"successor"`          // its origin
	Location  string `json:"location,omitempty"` // empty until the member has taken the order
	// Reason explains the state choiceDeclined.
	Reason  string               `json:"reason,omitempty"`
	Omitted []splitbrain.Omitted `json:"omitted,omitempty"`

	serves bool // the choice was declined because the successor still has a leader
}

// awaitChoice waits until the member has carried out an order against the restored cluster successor. earlier is the
// choice from before the order, or nil.
func awaitChoice(ctx context.Context, dir datadir.Dir, earlier *splitbrain.Choice, successor uint64) *archivedChoice {
	ctx, cancel := context.WithTimeout(ctx, choiceWait)
	defer cancel()
	defer cli.BeginWait(ctx, "waiting for the member to record the choice in the archive")()
	c := &archivedChoice{State: choicePending, Successor: fmt.Sprintf("%016x", successor)}
	for c.State == choicePending && clock.Sleep(ctx, choicePoll) == nil {
		last, now, err := splitbrain.ReadChoice(vfs.OS(), dir.Member())
		switch {
		case err != nil: // the order is given, so the choice stays pending
		case last != nil && (earlier == nil || last.UnixMs != earlier.UnixMs):
			c.adopt(last)
		case now != successor:
			c.State = choiceDeclined
			c.Reason = "the member has no archive, or the other cluster was not restored from this one"
		}
	}
	return c
}

// adopt takes the state from the record of the member.
func (c *archivedChoice) adopt(from *splitbrain.Choice) {
	c.Location = from.Archive
	switch {
	case from.Outcome == nil:
	case from.Outcome.Declined != "":
		c.State = choiceDeclined
		c.Reason = from.Outcome.Declined
		c.serves = from.Outcome.Serves
	default:
		c.State = choiceRecorded
		c.Omitted = from.Outcome.Omitted
	}
}

func (c *archivedChoice) write(w *cli.Lines) {
	const whenRecorded = "A restore then omits all writes to the other cluster (origin %s), and to those restored in between. The log of the member names them. " +
		"To undo a recorded choice, stop this cluster, and give coordd backup choose the --position of the other one"
	switch {
	case c.State == choiceRecorded:
		w.Line("The choice is recorded in the archive %s. A restore now takes this cluster, and omits all writes to these later ones:", c.Location)
		for _, o := range c.Omitted {
			w.Line("  --position %s%s", o.Position, lastChange(o.To))
		}
		w.Line("Nothing was deleted. To restore one of them, give coordd rebuild its --position")
		w.Line("To undo the choice, stop this cluster, and run: %s", c.undo())
	case c.serves:
		w.Line("The choice is not recorded in the archive: %s", c.Reason)
		w.Line("To keep the other cluster, stop this member now, and move its data directory and its WAL to a safe place. Start no other member of this cluster")
		w.Line("To keep this cluster, save a snapshot of the other one, and stop all its members. Then see coordd backup list, and decide with coordd backup choose")
	case c.State == choiceDeclined:
		w.Line("The choice is not recorded in the archive: %s", c.Reason)
		w.Line("If both clusters have written to one archive, compare them with coordd backup list, and decide with coordd backup choose")
	case c.Location != "":
		w.Line("The choice is not in the archive %s yet. The member records it when its cluster has a quorum and the archive answers, also after a restart", c.Location)
		w.Line(whenRecorded, c.Successor)
	default:
		w.Line("The member has not answered yet. If its archive has the other cluster, it records the choice there when its cluster has a quorum")
		w.Line(whenRecorded, c.Successor)
	}
}

// undo returns the command that makes restores take the successor again.
func (c *archivedChoice) undo() string {
	position := "POSITION"
	for _, o := range c.Omitted {
		if strings.HasPrefix(o.Position, c.Successor) {
			position = o.Position
		}
	}
	location := c.Location
	if strings.HasPrefix(location, "s3://") { // it lacks the parameters of the bucket
		location = "BACKUP_URL"
	}
	return "coordd backup choose " + keytext.WithFlags(location, "--position", position)
}

// lastChange returns the remark about the last change of a cluster, or "" if its time is unknown.
func lastChange(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " (last change at " + t.Local().Format(spelling.TimeLayout) + ")"
}
