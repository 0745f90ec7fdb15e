package ctl

import (
	"context"
	"slices"
	"strconv"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
)

// longID is the number of hexadecimal digits from which an argument is an id without a look at the
// names.
const longID = 12

// memberID returns the id of the member that an argument names. A name such as db1 is a hexadecimal
// number, too. An existing id takes precedence over it.
func memberID(ctx context.Context, c *client.Client, arg string) (uint64, error) {
	id, notID := strconv.ParseUint(arg, 16, 64)
	if notID == nil && len(arg) >= longID {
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
		if m.Name == arg && arg != "" && m.ID != 0 {
			named = append(named, m.ID)
		}
	}
	switch {
	case len(named) == 1:
		return named[0], nil
	case len(named) > 1:
		return 0, fail(exitArguments, "the members %x and %x both have the name %q: use an id", named[0], named[1], arg)
	case notID != nil:
		return 0, fail(exitArguments, "bad member ID arg (%s), expecting ID in Hex or the name of a member, as `member list` prints them", arg)
	}
	return id, nil
}
