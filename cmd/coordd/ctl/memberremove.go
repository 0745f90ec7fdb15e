package ctl

// This file has the parts of member remove that concern disasters.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/internal/operator/doctor"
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
	terminal.Warn(cmd, warning)
	return err
}

// describeBriefly returns the description of the cluster, or nil if the endpoint gives none within a second.
func (s *settings) describeBriefly(ctx context.Context, c *client.Client) *coorddpb.DescribeResponse {
	ctx, cancel := context.WithTimeout(ctx, min(time.Second, s.commandTimeout/5))
	defer cancel()
	d, _ := c.Describe(ctx, "")
	return d
}

// missingURL is the peer URL of a learner that stands in for a missing voter. Nothing listens there.
const missingURL = "unix://missing-voter:0"

// removeMissing finishes a rebuild without the voters that have not joined. Removed members count as joined, so it
// adds and removes a learner for each. That way, all members know the decision, and need no new kind of entry.
func removeMissing(ctx context.Context, c *client.Client, p *output.Printer) error {
	list, err := c.MemberList(ctx)
	if err != nil {
		return err
	}
	d, err := c.Describe(ctx, "")
	if err != nil {
		return err
	}
	// An interrupted command may have left its learner.
	var standIn *rpcpb.Member
	voters := 0
	for _, m := range list.Members {
		if !m.IsLearner {
			voters++
		} else if slices.Contains(m.PeerURLs, missingURL) {
			standIn = m
		}
	}
	for missing := awaitedVoters(d) - voters; missing > 0 || standIn != nil; missing-- {
		if standIn == nil {
			added, err := c.MemberAddAsLearner(ctx, missingURL)
			if err != nil {
				return err
			}
			standIn = added.Member
		}
		removed, err := c.MemberRemove(ctx, standIn.GetID())
		if err != nil {
			return err
		}
		standIn = nil
		list.Members = removed.Members
	}
	return p.Show(output.Done(list, "Cluster %16x waits for no more voters", list.Header.GetClusterId()))
}

// awaitedVoters returns the number of voters that would finish a rebuild, or 0 if none is unfinished.
func awaitedVoters(d *coorddpb.DescribeResponse) (n int) {
	for _, m := range d.Members {
		if r := m.GetReport().GetRebuild(); r.GetUnfinished() {
			n = max(n, int(r.ExpectedVoters))
		}
	}
	return n
}
