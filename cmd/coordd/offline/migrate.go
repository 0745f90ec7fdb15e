package offline

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
)

// NewMigrate returns the command migrate of etcdutl. The data of coordd have only one format, so there is
// nothing to change.
func NewMigrate(s *Settings) *cobra.Command {
	var dir, target string
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Check whether the data of a stopped member have the format of an etcd release",
		Long: "Fails if the data of a stopped member do not have the format of the release --target-version. All releases of coordd use\n" +
			"the same format, so there is nothing to migrate. To move the data to another release of etcd, use coordd snapshot convert.",
		Example: "  coordd migrate --data-dir m1.etcd --target-version 3.7",
		Args:    cli.Arguments(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" || target == "" {
				return cli.Errorf(cli.ExitArguments, "set both --data-dir and --target-version")
			}
			st, err := fileStatus(cmd, dir, s.openIntact)
			if err != nil {
				return err
			}
			if !strings.HasPrefix(st.Version, target+".") {
				return cli.Errorf(cli.ExitFailed, "the data have the format of etcd %s, and cannot be changed to that of %s: save a snapshot, and restore it with etcdutl %s", st.Version, target, target)
			}
			return s.Printer(cmd).Show(cli.View{Simple: func(w *cli.Lines) { w.Line("The data already have the format of etcd %s", target) }})
		},
	}
	f := c.Flags()
	f.StringVar(&dir, "data-dir", "", "data directory of the member")
	f.StringVar(&target, "target-version", "", "release of etcd, such as 3.7")
	f.Bool("force", false, "accepted for scripts, without effect")
	s.RegisterLockTimeout(f)
	return c
}
