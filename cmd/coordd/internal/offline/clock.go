package offline

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/internal/tables/formatlevel"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// clockFlag is the value of --revision-clock, with the flag that modifies it.
type clockFlag struct {
	apply.Clock
	keepLevel bool
	removed   []string // a command for each quota that the lower format level has removed
	shared    []string // a command for each user whose leases are no longer isolated
	revoked   []string // the users whose credentials are no longer valid
}

func (c *clockFlag) register(f *pflag.FlagSet) {
	f.Var(c, "revision-clock", "size of raised revisions: short (up to 14 digits) or long (16, which a return to a release of format level 1 needs); equal for all members (default short for data of format level 2 or higher)")
}

// registerWithLevel is like register, for commands whose data can have a format level above the first.
func (c *clockFlag) registerWithLevel(f *pflag.FlagSet) {
	c.register(f)
	f.BoolVar(&c.keepLevel, "keep-format-level", false, "keep the format level, the quotas of prefixes, isolated leases and issued credentials, which --revision-clock otherwise gives up for earlier releases; equal for all members")
}

// check returns an error if the flags contradict each other.
func (c *clockFlag) check() error {
	if c.keepLevel && c.Clock == "" {
		return exit.Errorf(exit.Arguments, "--keep-format-level has no effect without --revision-clock; omit it, and the quotas remain")
	}
	return nil
}

// lowering returns the setting for the new member. It collects what is removed for noteRemoved.
func (c *clockFlag) lowering() datadir.Lowering {
	return datadir.Lowering{KeepLevel: c.keepLevel, Removed: func(q *coorddpb.Quota) {
		c.removed = append(c.removed, quotaCommand(q))
	}, Shared: func(user string, limit int64) {
		c.shared = append(c.shared, keytext.Command("coordd", "lease", "isolate", "--leases", strconv.FormatInt(limit, 10), "--", user))
	}, Revoked: func(user string) {
		c.revoked = append(c.revoked, keytext.Printable(user))
	}}
}

// quotaCommand returns the command that creates a quota.
func quotaCommand(q *coorddpb.Quota) string {
	limit := func(n int64) string {
		if n <= 0 {
			return "none"
		}
		return strconv.FormatInt(n, 10)
	}
	return keytext.Command("coordd", "quota", "set", "--keys", limit(q.MaxKeys), "--bytes", limit(q.MaxBytes), "--", string(q.Prefix))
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
		"Otherwise, add --revision-clock long --keep-format-level when you restore any other snapshot from before now, or the revisions can fall.\n",
	apply.ShortClock: "Note: the revisions will have at most 14 digits. If clients have seen 16 digits, as after a restore of a snapshot of etcd\n" +
		"or of an older release, create the members with --revision-clock long --keep-format-level instead, or the revisions will fall.\n",
}

// note tells the user of the flag if it was not set, and would make a difference for the new member in d. Otherwise it
// names the effect of the flag.
func (c *clockFlag) note(cmd *cobra.Command, d datadir.Dir) {
	if c.Clock == "" {
		_, _ = fmt.Fprint(cmd.ErrOrStderr(), clockNotes[clockOf(d)]) // the command has succeeded
	}
	c.noteRemoved(cmd)
	warnOfRevocations(cmd, d)
}

// noteRemoved names the quotas, the isolation and the credentials that the new member lacks, if there are any.
func (c *clockFlag) noteRemoved(cmd *cobra.Command) {
	const text = "Note: --revision-clock has lowered the format level, and so removed %s. --keep-format-level prevents that.\n" +
		"To set the limits again, run this when the cluster has format level %d:\n  %s\n"
	note := func(what string, level member.Level, commands []string) {
		if len(commands) > 0 {
			_, _ = fmt.Fprintf(cmd.ErrOrStderr(), text, what, level, strings.Join(commands, "\n  ")) // the command has succeeded
		}
	}
	note(english.Plural(len(c.removed), "quota", ""), formatlevel.Quotas, c.removed)
	note("the isolation of the leases of "+english.Plural(len(c.shared), "user", ""), formatlevel.LeaseOwners, c.shared)
	if len(c.revoked) > 0 {
		cmd.PrintErrf("Note: --revision-clock has lowered the format level, and so revoked the credentials of %s. --keep-format-level prevents that.\n"+
			"Issue them again with `coordd credentials` when the cluster has format level %d.\n", strings.Join(c.revoked, ", "), formatlevel.CredentialGenerations)
	}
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
	seed, _ := restored.ReadSeed(vfs.OS(), d.Member()) // the command has just written it
	switch {
	case err != nil, !seed.Successor && (seed.Name != "" || !members.Successor()), last.Main >= apply.ShortClock.At(time.Now()):
		return ""
	case members.Level() == member.FirstLevel:
		return apply.LongClock
	}
	return apply.ShortClock
}
