package ctl

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/internal/operator/history"
	"github.com/coordd/coordd/internal/operator/keytree"
	"github.com/coordd/coordd/internal/services/keyspace"
)

// readablePart returns nil if the user may read all the keys. Otherwise it returns the part of them that the user's
// roles permit, or an error if there is none. A cluster refuses a whole range if one key of it is not permitted.
//
// If a proxy hides a namespace, the part is a guess. A wrong guess can only leave keys out, or make the cluster refuse
// a read. It never changes which key a command writes or deletes, so it causes only a warning.
func (cn *connection) readablePart(ctx context.Context, cmd *cobra.Command, keys history.Keys) (keytree.Scope, error) {
	_, _, refusal := keys.Count(ctx, 0)
	if !errors.Is(refusal, errs.ErrPermissionDenied) || cn.userName() == "" {
		return nil, refusal
	}
	ctx, cancel := context.WithTimeout(ctx, keys.Timeout)
	defer cancel()
	view, err := keyspace.Of(ctx, keys.Client)
	if err != nil {
		return nil, err
	}
	if !view.Known {
		terminal.Warn(cmd, "a proxy does not report its namespace. If it has one, keys that the user may read can be left out or refused: "+
			"name a prefix that the user may read entirely, or connect to a member.")
	}
	user, err := keys.Client.Users().Get(ctx, cn.userName())
	if err != nil {
		return nil, err
	}
	var all []*authpb.Permission
	for _, name := range user.Roles {
		role, err := keys.Client.Users().Role(ctx, name)
		if err != nil {
			return nil, err
		}
		all = append(all, role.Perm...)
	}
	sc, _ := keytree.Permitted(all)
	if sc = sc.InNamespace(view.Namespace).Within(keys.Span()); len(sc) == 0 {
		return nil, refusal
	}
	return sc, nil
}
