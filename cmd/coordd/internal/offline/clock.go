package offline

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/internal/tables/formatlevel"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// clockFlag has the flags about the revisions and the format level of a new cluster. It is the value of
// --revision-clock, which chooses both at once. [clockFlag.resolve] translates the other flags into its terms.
type clockFlag struct {
	apply.Clock
	keepLevel       bool
	digits, release string   // the values of --revision-digits and --for-release
	removed         []string // a command for each quota that the lower format level has removed
	shared          []string // a command for each user whose leases are no longer isolated
	revoked         []string // the users whose credentials are no longer valid
}

// clockByDigits has the values of --revision-digits.
var clockByDigits = map[string]apply.Clock{"14": apply.ShortClock, "16": apply.LongClock}

// releaseLevels has the values of --for-release, with the highest format level of each release. Release 0.1 cannot
// use data of a later one.
var releaseLevels = map[string]member.Level{
	"0.2":   1,
	"0.2.1": 2,
	"0.2.2": 3,
	"0.3":   3,
	"0.4":   4,
	"0.5":   5,
	"0.6":   5,
	"0.7":   5,
	"0.8":   5,
}

// firstWithJoin is the first release that can bootstrap a cluster from data that were restored with --join.
const firstWithJoin = "0.6"

func (c *clockFlag) register(f *pflag.FlagSet) {
	f.StringVar(&c.digits, "revision-digits", "", "digits of the raised revisions: 14 for clients that round larger "+
		"numbers, or 16 if clients have seen 16; equal for all members (default 14 from format level 2 on)")
	f.Var(c, "revision-clock", "for older scripts: short or long, for 14 or 16 digits; also lowers the format level")
}

// registerWithLevel is like register, for commands whose data can have a format level above the first.
func (c *clockFlag) registerWithLevel(f *pflag.FlagSet) {
	c.register(f)
	f.StringVar(&c.release, "for-release", "", "earlier release of coordd that will run the cluster, such as 0.5; "+
		"for 0.4 and earlier, this removes quotas and isolation, and revokes credentials; equal for all members")
	f.BoolVar(&c.keepLevel, "keep-format-level", false,
		"for older scripts: makes --revision-clock keep the format level")
}

// resolve checks the flags, sets the clock and keepLevel by them, and warns if they lower the format level. join
// reports whether the member will find the other initial members by --join.
func (c *clockFlag) resolve(cmd *cobra.Command, join bool) error {
	given := cmd.Flags().Changed
	switch {
	case c.keepLevel && c.Clock == "":
		return exit.Errorf(exit.Arguments, "--keep-format-level has no effect without --revision-clock; omit it, and the quotas remain")
	case c.Clock != "" && (given("revision-digits") || given("for-release")):
		return exit.Errorf(exit.Arguments, "--revision-digits and --for-release replace --revision-clock: omit it")
	case given("revision-digits"):
		if c.Clock, c.keepLevel = clockByDigits[c.digits], true; c.Clock == "" {
			return exit.Errorf(exit.Arguments, "--revision-digits is %q: choose 14 or 16", c.digits)
		}
	}
	if given("for-release") {
		if err := c.resolveRelease(join); err != nil {
			return err
		}
	}
	if c.Clock == "" || c.keepLevel || cmd.Flags().Lookup("for-release") == nil { // etcd's data have nothing to lose
		return nil
	}
	warning := c.lowerer() + " lowers the format level. The new cluster will have no quotas of prefixes, no names,\n" +
		"owners or isolation of leases, and all credentials will be revoked."
	if c.release == "" {
		warning += " To choose only the digits of revisions, use\n" +
			"--revision-digits instead. To go back to an earlier release, use --for-release."
	}
	terminal.Note(cmd, "Warning: %s", keytext.Layout(warning))
	return nil
}

// resolveRelease chooses the clock whose lowest format level the release of --for-release can open. It changes nothing
// for a release that opens all levels.
func (c *clockFlag) resolveRelease(join bool) error {
	name := strings.TrimSuffix(strings.TrimPrefix(c.release, "v"), ".0")
	switch level, known := releaseLevels[name]; {
	case !known:
		return exit.Errorf(exit.Arguments,
			"--for-release is %q: choose one of the earlier releases %s (docs/upgrade.md#go-back)",
			c.release, strings.Join(slices.Sorted(maps.Keys(releaseLevels)), ", "))
	case join && name < firstWithJoin:
		return exit.Errorf(exit.Arguments, "release %s cannot start from data that were restored with --join: "+
			"add the same --initial-cluster on all machines", name)
	case level == member.MaxLevel:
	case level >= formatlevel.ShortClock:
		c.Clock = cmp.Or(c.Clock, apply.ShortClock)
		c.keepLevel = false
	case c.Clock == apply.ShortClock:
		return exit.Errorf(exit.Arguments, "the revisions of release %s have 16 digits: omit --revision-digits", name)
	default:
		c.Clock = apply.LongClock
		c.keepLevel = false
	}
	return nil
}

// lowerer returns the flag that lowers the format level.
func (c *clockFlag) lowerer() string {
	if c.release != "" {
		return "--for-release " + c.release
	}
	return "--revision-clock"
}

// lowering returns the setting for the new member. It collects what is removed for noteRemoved.
func (c *clockFlag) lowering() datadir.Lowering {
	return datadir.Lowering{
		KeepLevel: c.keepLevel,
		Removed: func(q *coorddpb.Quota) {
			c.removed = appendNew(c.removed, quotaCommand(q))
		},
		Shared: func(user string, limit int64) {
			c.shared = appendNew(c.shared, keytext.Command("coordd", "lease", "isolate", "--leases", strconv.FormatInt(limit, 10), "--", user))
		},
		Revoked: func(user string) {
			c.revoked = appendNew(c.revoked, user)
		},
	}
}

// appendNew appends a text unless the list has it. A recovery that tries again on a full disk reports each text twice.
func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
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
		"If no client has seen such revisions yet, create the members with --revision-digits 14 instead.\n" +
		"Otherwise, add --revision-digits 16 when you restore any other snapshot from before now, or the revisions can fall.\n",
	apply.ShortClock: "Note: the revisions will have at most 14 digits. If clients have seen 16 digits, as after a restore of a snapshot of etcd\n" +
		"or of an older release, create the members with --revision-digits 16 instead, or the revisions will fall.\n",
}

// note tells the user of --revision-digits if nobody has chosen the digits, and they make a difference for the new
// member in d. It also names what a lower format level has removed.
func (c *clockFlag) note(cmd *cobra.Command, d datadir.Dir) {
	if c.Clock == "" || c.Clock == apply.ShortClock && c.release != "" && c.digits == "" {
		_, _ = fmt.Fprint(cmd.ErrOrStderr(), clockNotes[clockOf(d)]) // the command has succeeded
	}
	c.noteRemoved(cmd)
	if c.Clock != "" && !c.keepLevel && needsCertificate(d.Data()) {
		terminal.Warn(cmd, "authentication is on, and no user with the role root has a password. "+
			"Releases before 0.5 cannot use a secret, so only certificates of your own CA could log in to them. "+
			"Unless you have those, start the members with this release, "+createAdministrator+
			", and restore a new snapshot (docs/upgrade.md#the-level-has-risen).")
	}
	warnOfRevocations(cmd, d)
	warnOfSessions(cmd, d)
	warnOfClockInData(cmd, d)
}

// noteRemoved names the quotas, the isolation and the credentials that the new member lacks, if there are any.
func (c *clockFlag) noteRemoved(cmd *cobra.Command) {
	lowered, prevention := "Note: "+c.lowerer()+" has lowered the format level, and so", ""
	if c.release == "" {
		prevention = " --keep-format-level prevents that."
	}
	const text = "%s removed %s.%s\nTo set the limits again, run this when the cluster has format level %d:\n  %s\n"
	note := func(what string, level member.Level, commands []string) {
		if len(commands) > 0 {
			cmd.PrintErrf(text, lowered, what, prevention, level, strings.Join(commands, "\n  "))
		}
	}
	note(english.Plural(len(c.removed), "quota", ""), formatlevel.Quotas, c.removed)
	note("the isolation of the leases of "+english.Plural(len(c.shared), "user", ""), formatlevel.LeaseOwners, c.shared)
	if len(c.revoked) > 0 {
		terminal.Note(cmd, "%s revoked the credentials of %s.%s\n"+
			"Issue them again with `coordd credentials` when the cluster has format level %d.",
			lowered, strings.Join(c.revoked, ", "), prevention, formatlevel.CredentialGenerations)
	}
}

// clockOf returns the clock by which the member in d will raise its revision, or "" if there was no choice.
func clockOf(d datadir.Dir) apply.Clock {
	b, err := backend.Open(d.Data(), backend.Options{ReadOnly: true})
	if err != nil {
		return "" // the member has started already
	}
	defer b.Close() // it was only read, so an error loses nothing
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
