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
	f.Var(c, "revision-clock", "size of raised revisions: short (up to 14 digits) or long (16, which a return to a release of format level 1 needs); equal for all members (default short for data of format level 2)")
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

// note tells the user of the flag if the new member in d will get long revisions for lack of it.
func (c *clockFlag) note(cmd *cobra.Command, d datadir.Dir) {
	if c.Clock == "" && becomesLong(d) {
		_, _ = fmt.Fprint(cmd.ErrOrStderr(), "Note: the revisions will have 16 digits, which clients in Lua, such as APISIX, round.\n"+
			"If no client has seen such revisions yet, create the members with --revision-clock short instead.\n") // the command has succeeded
	}
}

// becomesLong reports whether the member in d has short revisions, and will raise them by the long clock.
func becomesLong(d datadir.Dir) bool {
	b, err := backend.Open(d.Data(), backend.Options{ReadOnly: true})
	if err != nil {
		return false // the member has started already
	}
	defer b.Close() //nolint:errcheck // only read
	members, err := member.Open(b)
	v := b.View()
	defer v.Release()
	_, last, _ := v.Bounds()
	return err == nil && members.Successor() && members.Level() == member.FirstLevel && last.Main < apply.ShortClock.At(time.Now())
}
