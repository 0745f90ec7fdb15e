package offline

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/forming/ownurls"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/recovery"
)

// fromFlags name the data directories of stopped members.
type fromFlags struct{ dirs, walDirs []string }

func (o *fromFlags) register(f *pflag.FlagSet, members string) {
	f.StringSliceVar(&o.dirs, "from", nil, "data directories of "+members)
	f.StringSliceVar(&o.walDirs, "from-wal-dir", nil, "directories of their WALs, in the same order (default within the data directories)")
}

func (o *fromFlags) parse(cmd *cobra.Command) ([]datadir.Dir, error) {
	if len(o.walDirs) > 0 && len(o.walDirs) != len(o.dirs) {
		return nil, exit.Errorf(exit.Arguments, "--from has %d directories, but --from-wal-dir has %d", len(o.dirs), len(o.walDirs))
	}
	cliargs.ReadPaths(cmd, o.dirs)
	cliargs.ReadPaths(cmd, o.walDirs)
	dirs := make([]datadir.Dir, len(o.dirs))
	for i, dir := range o.dirs {
		dirs[i] = datadir.Dir{Root: dir}.Source()
		if len(o.walDirs) > 0 {
			dirs[i].WAL = o.walDirs[i]
		}
	}
	return dirs, nil
}

// NewImport returns the command import.
func NewImport(s *Settings) *cobra.Command {
	var from fromFlags
	var clock clockFlag
	var to founderFlags
	c := &cobra.Command{
		Use:   "import",
		Short: "Create a member with the data of etcd",
		Long: "Creates the data directory of a member with the data of a stopped member of etcd 3.5 to 3.7, whose directory is only\n" +
			"read. The new member has all keys with their history, leases, users and roles. For a cluster of several members, run the\n" +
			"command for each of them with the same --from and --initial-cluster. Then start all members.\n\n" +
			"If etcd had several members, name the data directories of more than half of them, so that nothing can be missing.\n" +
			"Otherwise, the new cluster has what the given members have, and starts at a higher revision.",
		Example: "  coordd import --from /var/lib/etcd --data-dir /var/lib/coordd\n" +
			"  coordd import --from e1,e2 --name m1 --initial-advertise-peer-urls http://m1:2380 \\\n" +
			"    --initial-cluster m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380",
		Args: cliargs.Arguments(0, 0, "no arguments"),
	}
	from.register(c.Flags(), "stopped members of one etcd cluster")
	to.register(c.Flags())
	clock.register(c.Flags())
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		dirs, err := from.parse(cmd)
		if err != nil {
			return err
		}
		if len(dirs) == 0 {
			return exit.Errorf(exit.Arguments, "name the data directory of a stopped member of etcd with --from")
		}
		if err := clock.resolve(cmd); err != nil {
			return err
		}
		if to.urls, err = ownurls.Respell(cmd.Context(), net.DefaultResolver, to.name, to.cluster, to.urls); err != nil {
			return err
		}
		founder, err := to.founder("") // finds wrong flags before the data is read
		if err != nil {
			return err
		}
		dir := to.dataDir()
		report, err := recovery.Import(cmd.Context(), dirs, dir, func(data string) (datadir.New, error) {
			founder, err = to.founder(data + string(clock.Clock))
			founder.Clock = clock.Clock
			founder.ClockSetsLevel = true
			return founder, err
		})
		if err != nil {
			return err
		}
		clock.note(cmd, dir)
		return s.Printer(cmd).Show(recoveredView(&report, founder.Self, dir.Root, func(w *output.Lines) {
			w.Line("Created member %s of the new cluster %s in %s", founder.Self, founder.Cluster, dir.Root)
			w.Line("Start it with the same --name, --data-dir and URLs")
		}))
	}
	return c
}

// lockedDir is the error of package datadir for a directory that another process uses.
type lockedDir interface {
	error
	LockedDir() string
}

// NewRecover returns the command recover.
func NewRecover(s *Settings) *cobra.Command {
	var from fromFlags
	var clock clockFlag
	var r recovery.Recovery
	c := &cobra.Command{
		Use:   "recover",
		Short: "Lower-level: make a cluster of one member from its files (prefer rebuild)",
		Long: "Prefer `coordd rebuild`. This lower-level command does not ask, and ignores the archive, which may be newer.\n\n" +
			"Recovers a cluster that has permanently lost half or more of its members, as a new cluster of one member. The new member\n" +
			"has all data of a stopped one, and takes its place in the data directory. The old files are kept in member.old. After\n" +
			"that, start the member as before, and run `coordd rejoin` on the other machines.\n\n" +
			"First check that nobody has restored or recovered this cluster already, or you get two clusters.\n" +
			"The command cannot detect a cluster at other addresses. Ask the other operators, and check which\n" +
			"endpoints the clients use. If there is an archive, run `coordd backup list URL`, and look for a\n" +
			"window with \"restored from\" that begins after the failure.\n\n" +
			"If the data of further members is left, name their directories with --from. The most advanced data is used.\n\n" +
			"With --instead-of, the command returns to the data from before a mistaken restore. Putting the old directories back would\n" +
			"lower the revision, and watchers would miss events. Stop the restored cluster first. Its writes are given up.",
		Example: "  coordd rebuild --dry-run   # first see whether the archive or another machine has newer data\n" +
			"  coordd recover --from /mnt/m1/coordd,/mnt/m2/coordd --data-dir recovered",
		Args: cliargs.Arguments(0, 0, "no arguments"),
	}
	f := c.Flags()
	f.StringVar(&r.To.Root, "data-dir", "", "data directory of a stopped member, or a new one for the data of --from")
	f.StringVar(&r.To.WAL, "wal-dir", "", "directory for the WAL of a new data directory (default within the data directory)")
	from.register(f, "further stopped members, or copies of them")
	f.StringSliceVar(&r.PeerURLs, "initial-advertise-peer-urls", nil, "URLs of the member for other members (default those that it had)")
	f.StringVar(&r.InsteadOf.Root, "instead-of", "", "data directory of a stopped member of a cluster that was restored by mistake; may be that of --data-dir")
	clock.register(f)
	f.StringVar(&r.SecretFile, "secret-file", "", "file with the secret of the cluster, to ask the members that still run")
	f.BoolVar(&r.Force, "force", false, "create a new cluster even if the old one can have a quorum again, or if the data are damaged")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if r.To.Root == "" {
			return exit.Errorf(exit.Arguments, "name the data directory of a stopped member with --data-dir")
		}
		if r.From, err = from.parse(cmd); err != nil {
			return err
		}
		if err := clock.resolve(cmd); err != nil {
			return err
		}
		r.Clock = clock.Clock
		report, self, err := r.Run(cmd.Context())
		if locked, ok := errors.AsType[lockedDir](err); ok { // Its advice, another directory, is for a member's start.
			return fmt.Errorf("data directory %s is in use: stop the member that runs there, and repeat the command",
				locked.LockedDir())
		} else if err != nil {
			return err
		}
		giveToOwner(cmd, r.To)
		warnOfRevocations(cmd, r.To)
		warnOfSessions(cmd, r.To)
		warnOfClockInData(cmd, r.To)
		if r.InsteadOf.Root == "" {
			noteIgnoredArchive(cmd, r.To, report.Index)
		}
		return s.Printer(cmd).Show(recoveredView(&report, self.ID, r.To.Root, func(w *output.Lines) {
			w.Line("Created a new cluster with member %s in %s", recovery.Label(&self), r.To.Root)
			if r.InsteadOf.Root != "" {
				w.Line("It starts above the revisions of the restored cluster in %s, and lacks the writes to that cluster", r.InsteadOf.Root)
			}
			if _, err := os.Stat(r.To.Old()); err == nil {
				w.Line("The old files are in %s. Delete them when everything works", r.To.Old())
			}
			adviseStart(w, r.To, &self, report.Elsewhere)
			if report.FromReplica {
				w.Line("This read replica is now a voter, and keeps its --replica and --join. Start it first. " +
					"Members without data at the addresses in its --join then join it (docs/members.md#all-voters-are-lost)")
			}
		}))
	}
	return c
}

// noteIgnoredArchive says how to find writes that a recovery has missed. A data directory does not name its archive.
func noteIgnoredArchive(cmd *cobra.Command, d datadir.Dir, index uint64) {
	compare := []string{"coordd", "rebuild", "--dry-run", "--data-dir", d.Root}
	if d.WAL != "" {
		compare = append(compare, "--wal-dir", d.WAL)
	}
	terminal.Note(cmd, "Note: if the cluster has an archive (--backup-url), it may have newer writes, which recover ignores.")
	terminal.Note(cmd, "Compare them before you start this member: %s --backup-url URL", keytext.Command(compare...))
	terminal.Note(cmd, "If that shows the archive beyond entry %d, replace --dry-run by --use archive.", index)
	terminal.Note(cmd, "Recover on only one machine. On the others, `coordd rejoin` sets the old files aside.")
}

// adviseStart prints the steps after a recovery.
func adviseStart(w *output.Lines, d datadir.Dir, self *member.Member, elsewhere bool) {
	dirs := keytext.Command("--data-dir", d.Root)
	if d.WAL != "" {
		dirs += " --wal-dir " + keytext.Command(d.WAL)
	}
	w.Line("Start this member with %s --initial-advertise-peer-urls %s, "+
		"in place of its earlier directories and peer URLs if those differ", dirs, keytext.Command(strings.Join(self.PeerURLs, ",")))
	if elsewhere {
		w.Line("No old member had this address, so this is a separate copy. If it replaces the old cluster, keep the old members from starting")
	} else {
		w.Line("Then move the data directory of each other member away, and add it with --join or coordd member add")
	}
}

// recoveredView shows what a new cluster has, and what may be missing. created describes the new member.
func recoveredView(r *recovery.Report, self member.ID, dir string, created func(w *output.Lines)) output.View {
	absent, learners := labels(r.Absent), labels(r.AbsentLearners)
	return output.View{
		Simple: func(w *output.Lines) {
			w.Line("Found all entries up to %d (term %d) in %s", r.Index, r.Term, r.From)
			if r.Torn != "" {
				w.Line("The last write was interrupted, and is not included: %s", r.Torn)
			}
			if r.Uncertain > 0 {
				w.Line("The entries from %d on are included, although they may not have been committed", r.Index-r.Uncertain+1)
			}
			if !r.Complete() {
				w.Line("Writes are lost if only these %d of %d members have them: %s",
					len(absent), len(r.Voters), strings.Join(absent, ", "))
			}
			if !r.Complete() && len(learners) > 0 {
				w.Line("Warning: members without a vote may have newer data: %s. If their disks are left, do not start this member. "+
					"Repeat the command with a new --data-dir and all old data directories in --from, "+
					"where member.old stands for one that this command has replaced", strings.Join(learners, ", "))
			}
			for _, text := range r.Warnings {
				w.Line("Warning: %s", text)
			}
			created(w)
		},
		JSON: struct {
			MemberID  member.ID `json:"member_id"`
			DataDir   string    `json:"data_dir"`
			From      string    `json:"from"`
			Index     uint64    `json:"raft_index"`
			Uncertain uint64    `json:"uncertain_entries"`
			Complete  bool      `json:"complete"`
			Absent    []string  `json:"absent_members"`
			Learners  []string  `json:"absent_learners,omitempty"`
			Warnings  []string  `json:"warnings,omitempty"`
		}{self, dir, r.From, r.Index, r.Uncertain, r.Complete(), absent, learners, r.Warnings},
	}
}

func labels(members []*member.Member) (all []string) {
	for _, m := range members {
		all = append(all, recovery.Label(m))
	}
	return all
}
