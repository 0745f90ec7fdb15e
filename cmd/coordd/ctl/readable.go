package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/keyspace"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// readablePart returns nil if the user may read all the keys. Otherwise it returns the part of them that the user's
// roles permit, or an error if there is none. A cluster refuses a whole range if one key of it is not permitted.
//
// If a proxy hides a namespace, the part is a guess. A wrong guess can only leave keys out, or make the cluster refuse
// a read. It never changes which key a command writes or deletes, so it causes only a warning.
func (cn *connection) readablePart(ctx context.Context, cmd *cobra.Command, keys browse.HistoryKeys) (browse.Scope, error) {
	_, _, refusal := keys.Count(ctx, 0)
	if !errors.Is(refusal, errs.ErrPermissionDenied) || cn.userName() == "" {
		return nil, refusal
	}
	view := cn.viewOf(cmd, keys.Client, keyspace.Of)
	calls := cn.newCalls(ctx, cmd)
	defer calls.end()
	// A terminal would mix the progress into a dump.
	calls.quiet = cmd.Name() == "dump" && cli.TerminalOf(cmd.OutOrStdout()) != nil
	if !view.Known {
		cli.Warn(cmd, "a proxy does not report its namespace. If it has one, keys that the user may read can be left out or refused: "+
			"name a prefix that the user may read entirely, or connect to a member.")
	}
	u := keys.Client.Users()
	user, err := u.Get(calls.next(), cn.userName())
	if err != nil {
		return nil, err
	}
	var all []*authpb.Permission
	err = readEach(calls, "roles", user.Roles, u.Role, func(_ string, role *rpcpb.AuthRoleGetResponse) error {
		all = append(all, role.Perm...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	sc, _ := browse.Permitted(all)
	if sc = sc.InNamespace(view.Namespace).Within(keys.Span()); len(sc) == 0 {
		return nil, refusal
	}
	return sc, nil
}

// viewOf returns the view of a client, as ask finds it out. After an error, it warns and returns an unknown view,
// because a gateway may pass on the calls for keys and refuse all others.
func (cn *connection) viewOf(
	cmd *cobra.Command, c *client.Client, ask func(context.Context, *client.Client) (keyspace.View, error),
) keyspace.View {
	ctx, cancel := cn.callContext(cmd.Context())
	defer cancel()
	view, err := ask(ctx, c)
	if err != nil && cmd.Context().Err() == nil {
		cli.Warn(cmd, fmt.Sprintf("cannot find out whether the endpoint has a namespace: %q.", cli.ErrorReason(err)))
	}
	return view
}

// lacksRoot reports whether authentication is enabled, and the user is not known to have the role root.
func (cn *connection) lacksRoot(ctx context.Context, c *client.Client) bool {
	ctx, cancel := cn.callContext(ctx)
	defer cancel()
	if status, err := c.Users().Status(ctx); err == nil && !status.Enabled || cn.userName() == root {
		return false
	}
	// After an error, the user has no known roles.
	user, _ := c.Users().Get(ctx, cn.userName())
	return !slices.Contains(user.GetRoles(), root)
}
