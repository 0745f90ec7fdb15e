package offline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/forming/rebuild"
)

const rebuildHelp = `Makes a new cluster of one member from the best data: after a lost quorum, lost disks or damage on most
members, or for a point-in-time recovery. It shows a plan, and asks before it acts.

  1. While the surviving members still run, "coordd rebuild --dry-run" names the machine with the newest data.
  2. Stop all members, including read replicas.
  3. Run "coordd rebuild" on that ONE machine, and start its member. Clients can work again.
  4. On each other machine, run "coordd rejoin", and start its member.

The sources are this member's directory, those of --from, the archive of --backup-url, and the newest snapshot in
--backup-dir. The command takes the newest if it can prove which that is. Otherwise it lists your choices.
If a data file is damaged, it keeps the writes in the WAL, by replaying them onto another source.
To go back to an earlier state, choose it with --at, --rev, --position or --use. The revision always rises.

The rebuild ends all sessions: leases with a TTL of at most 10 minutes, and those with a key of a lock or an election.
Their keys stay for one TTL, and their programs must register and campaign again. Other leases stay as they are.

To undo a rebuild, stop all members, copy the kept directories (member.before-*) of a majority to one machine, and
name them with --from. The command then lists the choices: take the one from before the rebuild.

` + machineHelp

// rebuildFlags are the flags of the command rebuild.
type rebuildFlags struct {
	machineFlags
	options     rebuild.Options
	from        fromFlags
	archive     ArchiveFlags
	at          cliargs.TimeFlag
	url, digits string
}

// NewRebuild returns the command rebuild.
func NewRebuild(s *Settings) *cobra.Command {
	var o rebuildFlags
	c := &cobra.Command{
		Use:   "rebuild",
		Short: "Restore a cluster after a disaster or to a point in time, or undo that",
		Long:  rebuildHelp,
		Example: "  coordd rebuild --dry-run\n" +
			"  coordd rebuild\n" +
			"  coordd rebuild --at \"2026-12-26 14:05\" --config-file /etc/coordd/coordd.yaml\n" +
			"  coordd rebuild --use backup.db\n" +
			"  coordd rebuild --yes --on m1",
		Args: onlyMemberFlags,
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, args, s) },
	}
	f := c.Flags()
	o.register(f)
	o.from.register(f, "further stopped members, or copies of them; also snapshots and data files")
	o.archive.Register(f)
	o.at.Register(f, "at", "take the archive's state at this time")
	cliargs.RefuseSplitTimes(c, &o.at)
	f.Int64Var(&o.options.Target.Revision, "rev", 0, "take this revision from the archive")
	f.StringVar(&o.options.Use, "use", "", "take this source, even if others are newer: archive, snapshot, or a path")
	f.StringVar(&o.options.On, "on", "", "name of the only member that acts, so that all machines can run the same command")
	f.IntVar(&o.options.Voters, "voters", 0, "number of voters with which the rebuild is finished (default as before)")
	f.BoolVar(&o.options.KeepLeases, "keep-leases", false, "let the sessions go on; unsafe while their programs run, because a lock "+
		"can get two holders whose fences both pass")
	f.BoolVar(&o.options.Force, "force", false, "override all reasons of a refusal that names this flag; run without it first")
	f.StringVar(&o.url, "backup-url", "", "URL or directory of the archive (default that in the member's settings)")
	f.StringVar(&o.digits, "revision-digits", "", "16 if clients have seen revisions of 16 digits that no source shows; "+
		"14 for data of etcd whose clients round larger numbers")
	f.String("secret-file", "", "file with the secret of the cluster, if the member's settings name none")
	return c
}

// resolve checks the flags, and completes the options.
func (o *rebuildFlags) resolve(cmd *cobra.Command, c *embed.Config) (err error) {
	r := &o.options
	r.DryRun = o.dryRun
	r.BackupDir = c.Backup.Dir
	r.Clock = clockByDigits[o.digits]
	r.Target.Position = o.archive.position.Position
	url := cmp.Or(o.url, c.Archive.URL)
	if o.at.Given && o.at.Text != "now" {
		r.Target.At = o.at.Time
	}
	if r.Use != "" && r.Use == url {
		r.Use = string(rebuild.Archive)
	}
	switch {
	case o.yes && !o.dryRun && r.On == "":
		return exit.Errorf(exit.Arguments, "--yes needs --on with the name of one member, because a rebuild on each "+
			"machine would create several clusters: --dry-run shows the name of this one")
	case o.digits != "" && r.Clock == "":
		return exit.Errorf(exit.Arguments, "--revision-digits is %q: choose 14 or 16", o.digits)
	case cmd.Flags().Changed("rev") && r.Target.Revision <= 0:
		return exit.Errorf(exit.Arguments, "--rev must be greater than 0")
	case cmd.Flags().Changed("voters") && r.Voters <= 0:
		return exit.Errorf(exit.Arguments, "--voters must be greater than 0")
	case r.Target != archive.Target{} && r.Use != "" && r.Use != string(rebuild.Archive):
		return exit.Errorf(exit.Arguments, "--at, --rev and --position choose a state of the archive: omit them, or --use")
	}
	if r.Voters == 0 && c.Expect >= len(c.Join) {
		r.Voters = c.Expect
	}
	if r.From, err = o.from.parse(cmd); err != nil {
		return err
	}
	if url != "" {
		o.archive.complete(c.Archive)
		if r.Archive, err = o.archive.open(cmd, url); err != nil {
			return err
		}
	}
	return o.at.Excludes("rev", r.Target.Revision)
}

func (o *rebuildFlags) run(cmd *cobra.Command, args []string, s *Settings) error {
	c, err := o.load(cmd, args)
	if err != nil {
		return err
	}
	if err := cmp.Or(o.checkAsking(cmd, s, "--yes --on NAME"), o.resolve(cmd, c)); err != nil {
		return err
	}
	m, err := s.machineOf(cmd.Context(), c)
	if err != nil {
		return err
	}
	var pause func()
	m.Progress, pause = showStages(cmd)
	warnings := rate.Sometimes{Interval: archive.BriefRetries}
	o.options.Retrying = func(err error) {
		warnings.Do(func() { terminal.Note(cmd, "Warning: %v. Trying again.", err) })
	}
	var removals []func()
	defer func() {
		for _, remove := range removals {
			remove()
		}
	}()
	o.options.Unpack = func(path string) (string, error) {
		plain, remove, err := unpackSnapshot(cmd, path)
		if err == nil {
			removals = append(removals, remove)
		}
		return plain, err
	}
	view := rebuildView{flags: o}
	o.options.Confirm = func(p *rebuild.Plan) error {
		pause()
		warnOfClockInSources(cmd, p)
		if s.Format == "json" {
			return nil
		}
		if err := s.Printer(cmd).Show(view.of(p, nil)); err != nil {
			return err
		}
		return o.confirm(cmd, "Rebuild the cluster on this machine?")
	}
	plan, err := rebuild.Rebuild(cmd.Context(), m, o.options)
	pause()
	warnOfClockInSources(cmd, plan) // a refusal and a dry run ask no question
	if err == nil && plan.Outcome == rebuild.Done {
		warnOfClockInData(cmd, m.Dir)
		warnOfRevocations(cmd, m.Dir)
		if o.options.KeepLeases {
			warnOfSessions(cmd, m.Dir)
		}
	}
	shown := s.Printer(cmd).Show(view.of(plan, err))
	return cmp.Or(archiveError(cmd, err), shown)
}

// rebuildView prints a plan before the question, and what is new afterwards.
type rebuildView struct {
	flags *rebuildFlags
	// shown is a copy of the printed plan, or nil.
	shown *rebuild.Plan
}

func (v *rebuildView) of(p *rebuild.Plan, err error) output.View {
	return output.View{
		JSON: struct {
			*rebuild.Plan
			Refusal rebuild.Guard `json:"refusal,omitempty"`
		}{p, refusalOf(err)},
		Simple: func(w *output.Lines) {
			switch {
			case p.Outcome == rebuild.Skipped:
				w.Line("Nothing was changed: this is %s, and not %s. When the rebuilt member serves, run `coordd rejoin` here.",
					p.Name, v.flags.options.On)
			case p.Outcome != rebuild.Planned:
				v.result(w, p)
			case v.shown != nil && err == nil:
				v.warnings(w, p)
			case v.shown == nil && len(p.Sources) > 0:
				v.flags.warnOfDefaults(w, p.PeerURLs)
				v.sources(w, p, err)
				if o := v.flags.options; err != nil && (p.Preview || !o.Target.At.IsZero() || o.Target.Revision != 0) {
					w.Line("To bring back only some keys, without an outage or the loss of later writes, see `coordd revert --help`.\n")
				}
				if err == nil || p.Preview {
					v.plan(w, p)
				}
			}
		},
	}
}

func (v *rebuildView) sources(w *output.Lines, p *rebuild.Plan, refusal error) {
	w.Line("Sources on %s:", p.Name)
	for _, s := range p.Sources {
		w.Line("  %-9s  %s", s.Kind, s.Path)
		w.Line("             %s", describeSource(s, refusal))
	}
	if v.flags.options.Archive == nil {
		w.Line("  No archive is known. If the cluster has one, it may be newer: add --backup-url.")
	}
	for _, path := range p.KeptBefore {
		w.Line("  Not compared, unless --from names it: %s", path)
	}
	w.Line("")
}

// describeSource returns what is known of a source. It does not repeat the text of a refusal, which may be nil.
func describeSource(s *rebuild.Source, refusal error) string {
	if s.Empty {
		return "no data"
	}
	var parts []string
	add := func(known bool, format string, args ...any) {
		if known {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(s.Origin != 0, "origin %016x", s.Origin)
	add(s.Index != 0, "entry %d", s.Index)
	add(s.Term != 0, "term %d", s.Term)
	add(s.Revision > 1, "revision %d or later", s.Revision)
	add(!s.Time.IsZero(), "changed %s", s.Time.Local().Format(spelling.TimeLayout))
	add(s.Running, "in use and not verified")
	problem := s.Problem
	if r, ok := errors.AsType[*rebuild.Refusal](refusal); ok && r.Source == s {
		problem = "see the error"
	}
	add(s.Problem != "", "PROBLEM: %s", problem)
	return strings.Join(parts, ", ")
}

func (v *rebuildView) plan(w *output.Lines, p *rebuild.Plan) {
	why := "which has the newest data that this machine can see"
	switch o := v.flags.options; {
	case !o.Target.At.IsZero():
		why = "as of " + o.Target.At.Local().Format(spelling.TimeLayout)
	case o.Target.Revision != 0:
		why = fmt.Sprint("at revision ", o.Target.Revision)
	case o.Target != archive.Target{}:
		why = fmt.Sprint("at position ", o.Target.Position)
	case o.Use != "":
		why = "as you have chosen"
	}
	w.Line("Plan:")
	w.Line("  Take %v, %s.", p.Chosen, why)
	if p.Chosen.Base != nil {
		w.Line("  Its data file is damaged, so replay its intact WAL onto %v.", p.Chosen.Base)
	}
	if cmp.Or(p.Chosen.Base, p.Chosen).Kind == rebuild.Archive {
		w.Line("  The archive is not verified yet. The rebuild does that, and changes nothing if it finds damage.")
	}
	w.Line("  Make %s at %s the only member of a new cluster.", p.Name, strings.Join(p.PeerURLs, ","))
	w.Line("  %s", sessionStep(v.flags.options.KeepLeases))
	if len(p.Kept) > 0 {
		w.Line("  Keep the old files in %s.", strings.Join(p.Kept, " and "))
	}
	w.Line("")
	v.warnings(w, p)
	printClaims(w, p.Sessions)
	if o := v.flags.options; len(p.Unseen) > 0 && o.Use == "" && o.Target == (archive.Target{}) {
		w.Line("If a stopped one still has its files, even damaged ones, first copy its directory here, and add --from.")
	}
	w.Line("Writes that no source shows may be lost, too. If a lost write has revoked credentials, they are valid again.")
	w.Line("If it has granted a lock, that lock can get a second holder.")
	w.Line("Stop lock holders that do not use fencing tokens before you start the member.")
	if v.flags.dryRun {
		w.Line("\nNothing was changed. To go on, stop all members, and repeat the command here without --dry-run "+
			"(in a script: --yes --on %s).", keytext.Command(p.Name))
	}
}

// warnings prints the lists of losses and overridden refusals that differ from those printed before.
func (v *rebuildView) warnings(w *output.Lines, p *rebuild.Plan) {
	before := cmp.Or(v.shown, new(rebuild.Plan))
	v.shown = new(*p)
	list := func(title string, items, shown []string) {
		if len(items) == 0 || slices.Equal(items, shown) {
			return
		}
		w.Line("%s", title)
		for _, item := range items {
			w.Line("  %s", item)
		}
	}
	list("--force overrides these reasons to refuse:", p.Overridden, before.Overridden)
	list("These members still run. Stop them before you start the new one:", p.Running, before.Running)
	list("The new cluster LACKS:", p.Writes, before.Writes)
	list("Revoked credentials are valid again. Repeat `coordd credentials NAME --revoke` for:", p.Revocations, before.Revocations)
	list("The data of these members were not seen, and may be newer:", p.Unseen, before.Unseen)
}

func (v *rebuildView) result(w *output.Lines, p *rebuild.Plan) {
	v.warnings(w, p)
	if p.Outcome == rebuild.AlreadyDone {
		w.Line("Nothing was changed, because an earlier run has finished.")
	}
	w.Line("\nRebuilt %s from %v, with the keys of revision %d.", p.DataDir, p.Chosen, p.Chosen.Revision)
	if len(p.Kept) > 0 {
		w.Line("The old files are in %s. Keep them to undo this.", strings.Join(p.Kept, " and "))
	}
	if len(p.Writes) > 0 {
		if own := p.Sources[0]; len(p.Kept) > 0 && own.Problem == "" && !own.Empty && own.Path != p.Chosen.Path {
			printCopyBack(w, p.Kept[0])
		}
		w.Line("Other machines may have writes that the new cluster lacks. There, `coordd rejoin` says how to copy them back.")
	}
	printEnded(w, p.Sessions)
	w.Line("Next: start this member with its usual settings (with the packages: systemctl start coordd).")
	if p.Alarmed {
		w.Line("It refuses requests, because a client has raised the alarm CORRUPT. Run `coordd alarm disarm` after its start.")
	}
	if len(p.Others) > 0 || p.Voters > 1 {
		w.Line("Then, on each other machine or its replacement: stop the member, run `coordd rejoin`, and start the member.")
		w.Line("An empty machine whose settings lack this member also needs --endpoints, with this member's client address.")
	}
	for _, other := range p.Others {
		w.Line("  %s", other)
	}
}

// printCopyBack names the command that brings back keys that only the kept files have.
func printCopyBack(w *output.Lines, kept string) {
	w.Line("When the cluster serves, this lists the keys that only the old files have, and offers to copy them back:")
	w.Line("  coordd revert '' --prefix --only-missing --from-snapshot %s", keytext.Command(kept))
	w.Line("Add your usual --endpoints and credentials. The list includes keys that were deleted on purpose.")
	w.Line("It copies no deletions, users, roles, quotas or leases. To look at those:")
	w.Line("  coordd backup open %s", keytext.Operands(kept))
}
