package ctl

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

func newDowngrade(s *settings) *cobra.Command {
	downgrade := func(name, short string, action rpcpb.DowngradeRequest_DowngradeAction) *cobra.Command {
		use, example, count, want := name+" <version>", name+" 3.6", 1, "a version such as 3.6"
		if action == rpcpb.DowngradeRequest_CANCEL {
			use, example, count, want = name, name, 0, "no arguments"
		}
		return &cobra.Command{
			Use:     use,
			Short:   short,
			Example: "  coordd downgrade " + example,
			Args:    cli.Arguments(count, count, want),
			RunE: s.running(func(ctx context.Context, c *client.Client, p *cli.Printer, args []string) error {
				r, err := c.Downgrade(ctx, action, strings.Join(args, ""))
				if err != nil {
					return adviseDowngrade(err)
				}
				return p.Show(cli.View{
					Simple:  func(w *cli.Lines) { w.Line("Downgrade %s success, cluster version %s", name, r.Version) },
					Fields:  func(w *cli.Lines) { w.Header(r.Header); w.Field("Version", strconv.Quote(r.Version)) },
					JSON:    r,
					Message: r,
				})
			}),
		}
	}
	c := cli.GroupCommand("downgrade", "Lower the version of etcd's API that the cluster reports",
		downgrade("validate", "Check whether the version of etcd's API can be lowered", rpcpb.DowngradeRequest_VALIDATE),
		downgrade("enable", "Lower the version of etcd's API by one minor version", rpcpb.DowngradeRequest_ENABLE),
		downgrade("cancel", "Cancel a downgrade", rpcpb.DowngradeRequest_CANCEL))
	for _, each := range append(c.Commands(), c) {
		each.Long = each.Short + ".\n\nA downgrade does not change the format level of the data. " +
			"To go back to an earlier release of coordd,\nsee docs/upgrade.md#go-back. " +
			"To return to etcd, see docs/migration.md#return-to-etcd."
	}
	return c
}

// onlyAPI is the advice for somebody who may have named a release of coordd.
const onlyAPI = "downgrade changes only the version of etcd's API; " +
	"to go back to an earlier release of coordd, see docs/upgrade.md#go-back"

// adviseDowngrade adds the next step to errors about downgrades.
func adviseDowngrade(err error) error {
	switch {
	case errors.Is(err, errs.ErrInvalidDowngradeTargetVersion):
		return cli.Advise(err, "the target must be the minor release before the version of the cluster, "+
			"and all members must run releases of that version\n  "+onlyAPI)
	case errors.Is(err, errs.ErrDowngradeInProcess):
		return cli.Advise(err, "replace the members with the older release, or cancel it: coordd downgrade cancel")
	}
	return err
}
