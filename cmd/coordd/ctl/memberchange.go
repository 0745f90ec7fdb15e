package ctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/keytext"
)

func newMemberAdd(s *settings) *cobra.Command {
	var urls []string
	var learner, replica, ifMissing bool
	c := &cobra.Command{
		Use:   "add <name>",
		Short: "Add a member to the cluster",
		Long: "Adds a member. Then start the new member with an empty data directory and the printed settings. It becomes a voter\n" +
			"when it has the data of the others. A learner or a read replica becomes a voter only with " +
			"`member promote`.",
		Example: "  coordd member add m4 --peer-urls http://10.0.0.4:2380",
		Args:    cli.Arguments(1, 1, "the name of the new member"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(urls) == 0 {
				return cli.Errorf(cli.ExitArguments, "member peer urls not provided; set --peer-urls")
			}
			return s.run(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				if ifMissing {
					if present, err := showIfPresent(ctx, c, p, args[0], urls); present || err != nil {
						return err
					}
				}
				add := c.MemberAdd
				if replica {
					add = c.MemberAddAsReplica
				} else if learner {
					add = c.MemberAddAsLearner
				}
				r, err := add(ctx, urls...)
				if err != nil {
					return err
				}
				if replica && !r.Member.GetIsReplica() { // the endpoint has ignored the field
					if _, err := c.MemberRemove(ctx, r.Member.GetID()); err != nil {
						return fmt.Errorf("the endpoint does not support read replicas, and has added the learner "+
							"%x; remove it: %w", r.Member.GetID(), err)
					}
					return errs.ErrReplicasUnsupported
				}
				if strings.ContainsAny(args[0], "=,") {
					p.Note("Warning: a member cannot start with a comma or an equals sign in its name. " +
						"Choose another name in ETCD_NAME and ETCD_INITIAL_CLUSTER; you need not add the member again.")
				}
				named := func(m *rpcpb.Member) bool { return m.Name == args[0] }
				if i := slices.IndexFunc(r.Members, named); i >= 0 && args[0] != "" && args[0] != "default" {
					p.Note("Warning: member %x has this name already, so the new member cannot start with it. Choose another "+
						"name in ETCD_NAME and ETCD_INITIAL_CLUSTER, or, if the old member is gone for good, "+
						"run `coordd member remove %[1]x`.", r.Members[i].ID)
				}
				return p.Show(memberAddView(r, args[0], learner, s.Hex))
			})
		},
	}
	c.Flags().StringSliceVar(&urls, "peer-urls", nil, "URLs at which the other members reach the new member")
	c.Flags().BoolVar(&learner, "learner", false, "keep the member without a vote until it is promoted")
	c.Flags().BoolVar(&replica, "replica", false, "add a read replica: like --learner, but the member serves clients")
	c.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without a change if a member has this name or one of these peer URLs")
	return c
}

// showIfPresent reports whether a member has a name or one of the peer URLs, and prints that. A majority confirms the
// list.
func showIfPresent(ctx context.Context, c *client.Client, p *cli.Printer, name string, urls []string) (present bool, err error) {
	r, err := c.MemberList(ctx)
	if err != nil {
		return false, err
	}
	for _, m := range r.Members {
		if name != "" && m.Name == name || slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(urls, url) }) {
			return true, p.Show(cli.DoneView(r, "Member %16x is already in cluster %16x", m.ID, r.Header.GetClusterId()))
		}
	}
	return false, nil
}

// memberAddView returns the view of a new member. The simple form contains the environment variables
// for its first start.
func memberAddView(r *rpcpb.MemberAddResponse, name string, learner, hex bool) cli.View {
	what := "added to"
	if r.Member.GetIsReplica() {
		what = "added as replica to"
	} else if learner {
		what = "added as learner to"
	}
	v := memberView(r, r.Member.GetID(), r.Members, what, hex)
	if hex {
		v.JSON = membersInHex(r.Header, r.Member, r.Members)
	}
	show := v.Simple
	v.Simple = func(w *cli.Lines) {
		show(w)
		var initial []string
		list := func(name string, m *rpcpb.Member) {
			for _, u := range m.PeerURLs {
				initial = append(initial, name+"="+u)
			}
		}
		for _, m := range r.Members {
			// A member without a name has never started. The URLs of a namesake would count as those of the new member.
			if m.Name != "" && m.Name != name {
				list(m.Name, m)
			}
		}
		list(name, r.Member)
		w.Line("")
		w.Line("%s", keytext.Variable("ETCD_NAME", name))
		w.Line("%s", keytext.Variable("ETCD_INITIAL_CLUSTER", strings.Join(initial, ",")))
		w.Line("%s", keytext.Variable("ETCD_INITIAL_ADVERTISE_PEER_URLS", strings.Join(r.Member.GetPeerURLs(), ",")))
		w.Line("ETCD_INITIAL_CLUSTER_STATE=\"existing\"")
	}
	return v
}

func newMemberRemove(s *settings) *cobra.Command {
	var ifExists, missing bool
	var keep string
	c := &cobra.Command{
		Use:   "remove <name or id>",
		Short: "Remove a member from the cluster",
		Long: "Removes a member, which then stops. It cannot rejoin with its old data directory. A member has no name\n" +
			"before its first start, so its peer URL counts as a name, too.\n\n" +
			"While the voters have different data, a removal can give some of them a majority, which overwrites the data of\n" +
			"the others. Such a removal needs --keep. `coordd doctor --details` prints a safe order.",
		Example: "  coordd member remove m3",
		Args: func(cmd *cobra.Command, args []string) error {
			if missing {
				return cli.Arguments(0, 0, "no arguments with --missing")(cmd, args)
			}
			return cli.Arguments(1, 1, "the name or id of a member")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if missing {
				return s.run(cmd, removeMissing)
			}
			if ifExists {
				if absent, err := s.showIfAbsent(cmd, args[0]); absent || err != nil {
					return err
				}
			}
			return onMember(s, func(ctx context.Context, c *client.Client, id uint64) (cli.View, error) {
				if err := s.checkRemoval(ctx, cmd, c, id, keep); err != nil {
					return cli.View{}, err
				}
				r, err := c.MemberRemove(ctx, id)
				return memberView(r, id, r.GetMembers(), "removed from", s.Hex), err
			})(cmd, args)
		},
	}
	c.Flags().BoolVar(&ifExists, "if-exists", false, "succeed if the cluster has no such member")
	c.Flags().StringVar(&keep, "keep", "", "name or id of a voter whose data are right, if the voters have different data")
	c.Flags().BoolVar(&missing, "missing", false, "finish a rebuild without the voters that have not rejoined")
	return c
}

// showIfAbsent reports whether no member has arg as its name or id, and prints that. A majority confirms the list.
func (s *settings) showIfAbsent(cmd *cobra.Command, arg string) (absent bool, err error) {
	err = s.run(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
		r, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(r.Members, func(m *rpcpb.Member) bool { return m.ID != 0 }) {
			return cli.Errorf(cli.ExitArguments, "--if-exists needs the list of members, but a proxy lists itself: set --endpoints to members")
		}
		id, notID := strconv.ParseUint(arg, 16, 64)
		is := func(m *rpcpb.Member) bool {
			return isNamed(arg, m) || notID == nil && m.ID == id || isDecimalID(arg, m)
		}
		if slices.ContainsFunc(r.Members, is) {
			return nil
		}
		if err := refuseRounded(arg, r.Members); err != nil {
			return err
		}
		absent = true
		return p.Show(cli.DoneView(r, "Cluster %16x has no member %q", r.Header.GetClusterId(), arg))
	})
	return absent, err
}

func newMemberUpdate(s *settings) *cobra.Command {
	var urls []string
	c := &cobra.Command{
		Use:     "update <name or id>",
		Short:   "Replace the peer URLs of a member",
		Example: "  coordd member update 8e9e05c52164694d --peer-urls http://10.0.0.5:2380",
		Args:    cli.Arguments(1, 1, "the name or id of a member"),
		RunE: onMember(s, func(ctx context.Context, c *client.Client, id uint64) (cli.View, error) {
			if len(urls) == 0 {
				return cli.View{}, cli.Errorf(cli.ExitArguments, "member peer urls not provided; set --peer-urls")
			}
			r, err := c.MemberUpdate(ctx, id, urls...)
			return memberView(r, id, r.GetMembers(), "updated in", s.Hex), err
		}),
	}
	c.Flags().StringSliceVar(&urls, "peer-urls", nil, "URLs at which the other members reach the member")
	return c
}

func newMemberPromote(s *settings) *cobra.Command {
	return &cobra.Command{
		Use:     "promote <name or id>",
		Short:   "Make a learner a voter",
		Long:    "Makes a learner a voter. The learner must have caught up with the leader.",
		Example: "  coordd member promote 8e9e05c52164694d",
		Args:    cli.Arguments(1, 1, "the name or id of a learner"),
		RunE: onMember(s, func(ctx context.Context, c *client.Client, id uint64) (cli.View, error) {
			r, err := c.MemberPromote(ctx, id)
			return memberView(r, id, r.GetMembers(), "promoted in", s.Hex), err
		}),
	}
}

// onMember returns the function of a command whose argument is the name or id of a member.
func onMember(s *settings, do func(ctx context.Context, c *client.Client, id uint64) (cli.View, error)) runE {
	return s.calling(func(ctx context.Context, c *client.Client, args []string) (cli.View, error) {
		id, err := memberID(ctx, c, args[0])
		if err != nil {
			return cli.View{}, err
		}
		return do(ctx, c, id)
	})
}

// memberView returns the view of a change of member id. what completes the sentence "Member X … cluster
// Y".
func memberView(r cli.Response, id uint64, members []*rpcpb.Member, what string, hex bool) cli.View {
	v := cli.DoneView(r, "Member %16x %s cluster %16x", id, what, r.GetHeader().GetClusterId())
	if hex {
		v.JSON = membersInHex(r.GetHeader(), nil, members)
	}
	return v
}
