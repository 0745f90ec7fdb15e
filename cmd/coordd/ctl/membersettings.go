package ctl

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/operator/doctor"
)

// settingsTimeout is the longest time for which a change of members waits for their settings.
const settingsTimeout = time.Second

// beforeChange returns the description of the cluster, or nil if the endpoint gives none, as etcd does. It is read
// before a change of members, because the change may remove the endpoint.
func (s *settings) beforeChange(ctx context.Context, c *client.Client) *coorddpb.DescribeResponse {
	ctx, cancel := context.WithTimeout(ctx, min(settingsTimeout, s.commandTimeout/5))
	defer cancel()
	d, _ := c.Describe(ctx, "")
	return d
}

// noteSettings prints the new values of --join and --expect, if a change has outdated those of a member.
func noteSettings(p *output.Printer, before *coorddpb.DescribeResponse, after []*rpcpb.Member, newVoter uint64) {
	if note := doctor.SettingsAfter(before, after, newVoter); note != "" {
		p.Note("Note: %s", note)
	}
}
