package ctl

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

func newMember(s *settings) *cobra.Command {
	return cli.GroupCommand("member", "Show and change the members of the cluster",
		newMemberAdd(s), newMemberRemove(s), newMemberUpdate(s), newMemberPromote(s), newMemberList(s))
}

func newMemberList(s *settings) *cobra.Command {
	var how string
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the members",
		Long:    "Prints for each member: id, whether it has ever started, name, peer URLs, client URLs, and whether it is a learner.",
		Example: "  coordd member list -w table",
		Args:    cli.Arguments(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			local, err := parseConsistency(how)
			if err != nil {
				return err
			}
			var opts []client.MemberListOption
			if local {
				opts = append(opts, client.FromOneMember())
			}
			return s.run(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				r, err := c.MemberList(ctx, opts...)
				if err != nil {
					return err
				}
				return p.Show(memberListView(r, s.Hex))
			})
		},
	}
	c.Flags().StringVar(&how, "consistency", "l", "l for a linearizable read, or s for the list of one member, which can be old")
	return c
}

func memberListView(r *rpcpb.MemberListResponse, hex bool) cli.View {
	rows := [][]string{{"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"}}
	for _, m := range r.Members {
		status := "started"
		if m.Name == "" {
			status = "unstarted"
		}
		rows = append(rows, []string{
			fmt.Sprintf("%x", m.ID), status, m.Name, strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","), strconv.FormatBool(m.IsLearner),
		})
	}
	v := cli.View{
		Simple: func(w *cli.Lines) { w.Rows(rows[1:]...) },
		Fields: func(w *cli.Lines) {
			w.Header(r.Header)
			for _, m := range r.Members {
				w.ID("ID", m.ID)
				w.Field("Name", strconv.Quote(m.Name))
				for _, u := range m.PeerURLs {
					w.Field("PeerURL", strconv.Quote(u))
				}
				for _, u := range m.ClientURLs {
					w.Field("ClientURL", strconv.Quote(u))
				}
				w.Field("IsLearner", m.IsLearner)
				w.Line("")
			}
		},
		Table:   rows,
		JSON:    r,
		Message: r,
	}
	if hex {
		v.JSON = membersInHex(r.Header, nil, r.Members)
	}
	return v
}

// membersInHex returns the JSON form of a response with members, in which ids are hexadecimal strings.
// added is the new member of an addition, or nil.
func membersInHex(h *rpcpb.ResponseHeader, added *rpcpb.Member, members []*rpcpb.Member) any {
	type header struct {
		ClusterID string `json:"cluster_id"`
		MemberID  string `json:"member_id"`
		RaftTerm  uint64 `json:"raft_term,omitempty"`
	}
	type member struct {
		ID         string   `json:"ID"`
		Name       string   `json:"name,omitempty"`
		PeerURLs   []string `json:"peerURLs,omitempty"`
		ClientURLs []string `json:"clientURLs,omitempty"`
		IsLearner  bool     `json:"isLearner,omitempty"`
		IsReplica  bool     `json:"isReplica,omitempty"`
	}
	convert := func(m *rpcpb.Member) member {
		return member{fmt.Sprintf("%x", m.ID), m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner, m.IsReplica}
	}
	out := struct {
		Header  header   `json:"header"`
		Member  *member  `json:"member,omitempty"`
		Members []member `json:"members"`
	}{Header: header{fmt.Sprintf("%x", h.GetClusterId()), fmt.Sprintf("%x", h.GetMemberId()), h.GetRaftTerm()}}
	if added != nil {
		out.Member = new(convert(added))
	}
	for _, m := range members {
		out.Members = append(out.Members, convert(m))
	}
	return out
}
