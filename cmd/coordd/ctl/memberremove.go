package ctl

// This file has the parts of member remove that concern disasters.

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
)

// checkRemoval returns an error if the removal of a member is proven to overwrite data that may be the right ones.
// keep is the value of --keep.
func (s *settings) checkRemoval(ctx context.Context, cmd *cobra.Command, c *client.Client, id uint64, keep string) error {
	var right uint64
	if keep != "" {
		var err error
		if right, err = memberID(ctx, c, keep); err != nil {
			return err
		}
		if right == id {
			return errors.New("--keep names the member to remove: name one whose data are right")
		}
	}
	answers := []doctor.Answer{{Description: s.describeBriefly(ctx, c)}}
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout/3)
	defer cancel()
	s.addHashes(ctx, answers)
	warning, err := doctor.CheckRemoval(answers[0], id, right)
	cli.Warn(cmd, warning)
	return err
}

// describeBriefly returns the description of the cluster, or nil if the endpoint gives none within a second.
func (s *settings) describeBriefly(ctx context.Context, c *client.Client) *coorddpb.DescribeResponse {
	ctx, cancel := context.WithTimeout(ctx, min(time.Second, s.commandTimeout/5))
	defer cancel()
	d, _ := c.Describe(ctx, "")
	return d
}

// removeMissing finishes a rebuild without the voters that have not joined.
func removeMissing(ctx context.Context, c *client.Client, p *cli.Printer) error {
	removed, err := c.MemberRemove(ctx, restored.EndID)
	if errors.Is(err, errs.ErrMemberNotFound) {
		return errors.New("the member runs release 0.9.0: upgrade it, or use that release's coordd for this command")
	}
	if err != nil {
		return err
	}
	return p.Show(cli.DoneView(removed, "Cluster %16x waits for no more voters", removed.Header.GetClusterId()))
}
