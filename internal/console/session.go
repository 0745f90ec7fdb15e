package console

import (
	"context"
	"slices"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// session describes the console and its user.
type session struct {
	ReadOnly bool     `json:"readOnly"`
	Auth     bool     `json:"auth"` // whether authentication is enabled
	User     string   `json:"user"`
	Root     bool     `json:"root"` // whether the user may do everything
	Roles    []string `json:"roles,omitempty"`
	Writable []span   `json:"writable,omitempty"` // keys that the user may write
	// ByCertificate is set if the user has not logged in, and so cannot change users, roles and leases.
	ByCertificate bool `json:"byCertificate,omitempty"`
}

// session returns the session. It fails if the user has to log in.
func (v *visit) session(ctx context.Context, _ *query) (any, error) {
	state, err := v.auth.AuthStatus(ctx, &rpcpb.AuthStatusRequest{})
	if err != nil {
		return nil, err
	}
	s := session{ReadOnly: v.cfg.ReadOnly, Auth: state.Enabled, Root: true, Writable: []span{{}}}
	if !s.Auth {
		return s, nil
	}
	s.User, s.ByCertificate = v.user, !v.token && !v.cfg.local
	if s.Roles, err = v.roles(ctx); err != nil {
		return nil, err
	}
	if s.Root = slices.Contains(s.Roles, rootRole); !s.Root {
		s.Writable, err = v.permitted(ctx, s.Roles, authpb.Permission_WRITE)
	}
	return s, err
}

// rootRole is the role that permits everything.
const rootRole = "root"

// roles returns the roles of the user.
func (v *visit) roles(ctx context.Context) ([]string, error) {
	if v.user == "" { // a token of unknown origin, or no credentials
		_, err := v.auth.RoleList(ctx, &rpcpb.AuthRoleListRequest{})
		if denied(err) {
			return nil, nil
		}
		return []string{rootRole}, err
	}
	user, err := v.auth.UserGet(ctx, &rpcpb.AuthUserGetRequest{Name: v.user})
	return user.GetRoles(), err
}

// permitted returns the keys for which the roles have a kind of access.
func (v *visit) permitted(ctx context.Context, roles []string, access authpb.Permission_Type) (scope, error) {
	var spans []span
	for _, name := range roles {
		role, err := v.auth.RoleGet(ctx, &rpcpb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return nil, err
		}
		for _, p := range role.Perm {
			if p.PermType == access || p.PermType == authpb.Permission_READWRITE {
				spans = append(spans, rangeSpan(p.Key, p.RangeEnd))
			}
		}
	}
	return union(spans), nil
}
