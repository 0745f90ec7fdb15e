package ctl

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// longID is the number of hexadecimal digits from which an argument is an id without a look at the
// names.
const longID = 12

// isNamed reports whether an argument is the name or a peer URL of a member.
func isNamed(arg string, m *rpcpb.Member) bool {
	return m.Name == arg || slices.Contains(m.PeerURLs, arg)
}

// isDecimalID reports whether an argument is the id of a member as -w json prints it.
func isDecimalID(arg string, m *rpcpb.Member) bool {
	return m.ID != 0 && arg == strconv.FormatUint(m.ID, 10)
}

// refuseRounded returns an error if an argument that names no member is the rounded decimal id of one.
func refuseRounded(arg string, members []*rpcpb.Member) error {
	for _, m := range members {
		if cli.IsRounded(arg, float64(m.ID)) {
			return cli.Errorf(cli.ExitArguments, "bad member ID %s: a program such as jq may have rounded the id %x", arg, m.ID)
		}
	}
	return nil
}

// memberID returns the id of the member that an argument names. A name such as db1 is a hexadecimal
// number, too. An existing id in hexadecimal takes precedence over it, and a name over a decimal id.
func memberID(ctx context.Context, c *client.Client, arg string) (uint64, error) {
	id, notID := strconv.ParseUint(arg, 16, 64)
	_, notDecimal := strconv.ParseUint(arg, 10, 64)
	if notID == nil && notDecimal != nil && len(arg) >= longID {
		return id, nil
	}
	list, err := c.MemberList(ctx, client.FromOneMember())
	if err != nil {
		return 0, err
	}
	members := list.Members
	if !slices.ContainsFunc(members, func(m *rpcpb.Member) bool { return m.ID != 0 }) { // a proxy lists itself
		d, _ := c.Describe(ctx, "") // without it, only ids work
		for _, m := range d.GetMembers() {
			members = append(members, m.Member)
		}
	}
	var named []uint64
	for _, m := range members {
		if notID == nil && m.ID == id {
			return id, nil
		}
		if isNamed(arg, m) && arg != "" && m.ID != 0 {
			named = append(named, m.ID)
		}
	}
	switch i := slices.IndexFunc(members, func(m *rpcpb.Member) bool { return isDecimalID(arg, m) }); {
	case len(named) == 1:
		return named[0], nil
	case len(named) > 1:
		return 0, cli.Errorf(cli.ExitArguments, "the members %x and %x both have the name %q: use an id", named[0], named[1], arg)
	case i >= 0:
		return members[i].ID, nil
	case notID != nil && notDecimal == nil:
		return 0, cmp.Or[error](refuseRounded(arg, members), errs.ErrMemberNotFound)
	case notID != nil:
		err := cli.Errorf(cli.ExitArguments, "bad member ID arg (%s), expecting ID in Hex or the name of a member, as `member list` prints them", arg)
		if slices.ContainsFunc(members, func(m *rpcpb.Member) bool { return m.Name == "" && m.ID != 0 }) {
			return 0, cli.Advise(err, "a member has no name before its first start: use its id or its peer URL")
		}
		return 0, err
	}
	return id, nil
}
