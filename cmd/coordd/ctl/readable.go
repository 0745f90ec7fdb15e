package ctl

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/operator/history"
	"github.com/coordd/coordd/internal/operator/keytree"
	"github.com/coordd/coordd/internal/services/keyspace"
)

// readablePart returns nil if the user may read all the keys. Otherwise it returns the part of them that the user's
// roles permit, or an error if there is none. A cluster refuses a whole range if one key of it is not permitted.
func (cn *connection) readablePart(ctx context.Context, keys history.Keys) (keytree.Scope, error) {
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
		return nil, fmt.Errorf("%w, and the permitted keys cannot be found, because %w", refusal, keyspace.ErrUnknown)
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
