package offline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/spelling"
)

func newBackupList(s *Settings) *cobra.Command {
	return &cobra.Command{
		Use:   "list <url>",
		Short: "Show the restore windows: the times that can be restored",
		Long: "Shows the restore windows of the archive, with gaps, forks and earlier clusters. It needs no\n" +
			"identity file. A window ends with its last change, so that of an idle cluster ends in the past.\n" +
			"The column POSITION has the last restore point of each window.",
		Example: "  coordd backup list s3://backups/prod",
		Args:    cli.Arguments(1, 1, archiveArgument),
		RunE: func(cmd *cobra.Command, args []string) error {
			catalog, err := new(ArchiveFlags).load(cmd, args[0])
			if err != nil {
				return err
			}
			newest, err := catalog.Choose(cmd.Context(), archive.Target{})
			if len(catalog.Clusters) == 0 {
				return err
			} else if err != nil {
				defer cli.Note(cmd, "Warning: a restore without options would fail: %v.", err)
			}
			all := listPeriods(catalog)
			for i, p := range all {
				all[i].Newest = p.period == newest.Window
				all[i].among = len(all) > 1
			}
			return s.Printer(cmd).Show(periodsView(all))
		},
	}
}

func newBackupChoose(s *Settings) *cobra.Command {
	var from ArchiveFlags
	c := &cobra.Command{
		Use:   "choose <url>",
		Short: "Choose the timeline that restores take",
		Long: "Records that a restore without options takes the timeline that contains --position, up to its\n" +
			"newest state. The command deletes nothing, and you can repeat it with another restore point.\n" +
			"First stop the clusters of the other timelines: if a client writes to one, you have to choose again.\n\n" +
			"You need not choose if one timeline has replaced all others. That depends on how its cluster began:\n\n" +
			"  - A restore, and a rebuild whose source or state you choose, replace the old cluster,\n" +
			"    and the clusters that were restored from it before.\n" +
			"  - A snapshot of a cluster that the archive lacks replaces only earlier copies of that same cluster.\n" +
			"  - Any other rebuild, and --force-new-cluster, replace the cluster whose data they use. That includes\n" +
			"    both sides of a split brain, and archived writes that these data lack.\n\n" +
			"The last kind never replaces writes to another cluster, because you may not know of them. So you must choose\n" +
			"if the old cluster was already restored, recovered or started empty, and clients may have written to the result.\n" +
			"The archive cannot rule that out for a cluster from etcd's keys, from --force-new-cluster or from release 0.6.",
		Example: "  coordd backup choose s3://backups/prod --position 5f0c93d1a27be644-4711-9b1c03e7",
		Args:    cli.Arguments(1, 1, archiveArgument),
	}
	c.Flags().Var(&from.position, "position",
		"a restore point in the last window of the timeline, as backup list shows it")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("position") {
			return cli.Errorf(cli.ExitArguments, "name the timeline with --position: `coordd backup list` shows them")
		}
		catalog, err := from.load(cmd, args[0])
		if err := cmp.Or(s.TextOrJSON(), err); err != nil {
			return err
		}
		end, err := catalog.Prefer(cmd.Context(), from.position.Position)
		if err != nil {
			return archiveError(cmd, err)
		}
		return s.Printer(cmd).Show(cli.View{
			JSON: map[string]string{"position": end.String()},
			Simple: func(w *cli.Lines) {
				w.Line("Restores now take the timeline that has reached %v. Nothing was deleted. "+
					"Members notice that within about a minute.", end)
			},
		})
	}
	return c
}

// listedWindow is a line of backup list.
type listedWindow struct {
	Origin      string    `json:"origin"`
	Predecessor string    `json:"predecessor,omitempty"` // origin with whose data this one has begun
	From        time.Time `json:"from,omitzero"`         // not set if the window cannot be restored
	To          time.Time `json:"to,omitzero"`
	Revision    int64     `json:"first_revision,omitempty"`
	Position    string    `json:"position"`
	Snapshots   int       `json:"snapshots"`
	Bytes       int64     `json:"bytes"`
	Encrypted   bool      `json:"encrypted"`
	AfterGap    bool      `json:"after_gap"`
	Fork        bool      `json:"fork"`
	Newest      bool      `json:"newest,omitempty"` // a restore without options takes it

	period *archive.Window
	among  bool // the list has others
}

func listPeriods(catalog *archive.Catalog) (all []listedWindow) {
	for _, c := range catalog.Clusters {
		for i, w := range c.Windows {
			l := listedWindow{
				Origin:    fmt.Sprintf("%016x", c.Origin),
				From:      w.Since().UTC(),
				To:        archive.Later(w.Since(), w.Until()).UTC(),
				Position:  w.End().String(),
				Snapshots: len(w.Snapshots),
				Bytes:     w.Size(),
				AfterGap:  i > 0 && !w.Fork,
				Fork:      w.Fork,
				period:    w,
				Encrypted: len(w.Snapshots) > 0 && !slices.ContainsFunc(w.Snapshots, func(b archive.Snapshot) bool { return b.Recipients == 0 }),
			}
			if c.Parent != 0 {
				l.Predecessor = fmt.Sprintf("%016x", c.Parent)
			}
			if len(w.Snapshots) > 0 {
				l.Revision = w.Snapshots[0].Revision
			}
			all = append(all, l)
		}
	}
	return all
}

// notes returns what is special about a window.
func (p listedWindow) notes() (notes []string) {
	if p.Snapshots == 0 {
		notes = append(notes, "cannot be restored without a snapshot")
	}
	switch {
	case p.Fork:
		notes = append(notes, "side of a fork")
	case p.AfterGap:
		notes = append(notes, "after a gap")
	case p.Predecessor != "":
		notes = append(notes, "restored from "+p.Predecessor)
	}
	if p.Encrypted {
		notes = append(notes, "encrypted")
	} else if slices.ContainsFunc(p.period.Snapshots, func(b archive.Snapshot) bool { return b.Recipients != 0 }) {
		notes = append(notes, "partly encrypted")
	}
	if p.Newest && p.among {
		notes = append(notes, "a restore takes this one")
	}
	return notes
}

func periodsView(all []listedWindow) cli.View {
	rows := [][]string{{"FROM", "TO", "SIZE", "POSITION", "NOTES"}}
	for _, p := range all {
		from, to := "-", "-"
		if !p.From.IsZero() { // rounding down would name a time before the window
			from = p.From.Add(time.Second - 1).Local().Format(spelling.TimeLayout)
		}
		if !p.To.IsZero() {
			to = archive.Later(p.To, p.From.Add(time.Second-1)).Local().Format(spelling.TimeLayout)
		}
		rows = append(rows, []string{from, to, humanize.IBytes(uint64(p.Bytes)), p.Position, cmp.Or(strings.Join(p.notes(), ", "), "-")})
	}
	return cli.ColumnsView(rows, map[string][]listedWindow{"periods": all})
}
