package ctl

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// clockFlag is the value of --revision-clock.
type clockFlag struct{ apply.Clock }

func (c *clockFlag) register(f *pflag.FlagSet) {
	f.Var(c, "revision-clock", "size of raised revisions: short (up to 14 digits) or long (16, which a return to a release of format level 1 needs); equal for all members (default short for data of format level 2 or higher)")
}

// String implements [pflag.Value].
func (c *clockFlag) String() string { return string(c.Clock) }

// Type implements [pflag.Value].
func (c *clockFlag) Type() string { return "string" }

// Set implements [pflag.Value].
func (c *clockFlag) Set(name string) error {
	if c.Clock = apply.Clock(name); c.Clock != apply.ShortClock && c.Clock != apply.LongClock {
		return fmt.Errorf("choose %s or %s", apply.ShortClock, apply.LongClock)
	}
	return nil
}

// clockNotes name the cases in which the default clock is the wrong one. The data do not show them.
var clockNotes = map[apply.Clock]string{
	apply.LongClock: "Note: the revisions will have 16 digits, which clients in Lua, such as APISIX, round.\n" +
		"If no client has seen such revisions yet, create the members with --revision-clock short instead.\n" +
		"Otherwise, add --revision-clock long when you restore any other snapshot from before now, or the revisions can fall.\n",
	apply.ShortClock: "Note: the revisions will have at most 14 digits. If clients have seen 16 digits, as after a restore of a snapshot of etcd\n" +
		"or of an older release, create the members with --revision-clock long instead, or the revisions will fall.\n",
}

// lossNote names what the lower format level of either clock lacks, and an operator has to set again.
const lossNote = "Note: --revision-clock has removed any quotas of prefixes. Set them again with coordd quota set.\n"

// note tells the user of the flag if it was not set, and would make a difference for the new member in d. Otherwise it
// names the effect of the flag.
func (c *clockFlag) note(cmd *cobra.Command, d datadir.Dir) {
	note := lossNote
	if c.Clock == "" {
		note = clockNotes[clockOf(d)]
	}
	_, _ = fmt.Fprint(cmd.ErrOrStderr(), note) // the command has succeeded
}

// clockOf returns the clock by which the member in d will raise its revision, or "" if there was no choice.
func clockOf(d datadir.Dir) apply.Clock {
	b, err := backend.Open(d.Data(), backend.Options{ReadOnly: true})
	if err != nil {
		return "" // the member has started already
	}
	defer b.Close() //nolint:errcheck // only read
	members, err := member.Open(b)
	v := b.View()
	defer v.Release()
	_, last, _ := v.Bounds()
	switch {
	case err != nil, !members.Successor(), last.Main >= apply.ShortClock.At(time.Now()):
		return ""
	case members.Level() == member.FirstLevel:
		return apply.LongClock
	}
	return apply.ShortClock
}
