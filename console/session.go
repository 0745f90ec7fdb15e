package console

import (
	"context"

	"github.com/coordd/coordd/admin/browse"
)

// session describes the console and its user.
type session struct {
	ReadOnly bool          `json:"readOnly"`
	Local    bool          `json:"local,omitempty"` // whether this is "coordd console"
	Auth     bool          `json:"auth"`            // whether authentication is enabled
	User     string        `json:"user"`
	Root     bool          `json:"root"` // whether the user may do everything
	Roles    []string      `json:"roles,omitempty"`
	Writable []browse.Span `json:"writable,omitempty"` // keys that the user may write
	// Revision is the revision of the users and roles.
	Revision uint64 `json:"revision,string"`
	// ByCertificate is set if the user has not logged in, and so cannot change users, roles and leases.
	ByCertificate bool `json:"byCertificate,omitempty"`
}

// session returns the session. It fails if the user has to log in.
func (v *visit) session(ctx context.Context, _ *query) (any, error) {
	r, err := v.permissions(ctx)
	if err != nil {
		return nil, err
	}
	s := session{
		ReadOnly: v.cfg.ReadOnly,
		Local:    v.cfg.local,
		Auth:     r.auth,
		Root:     r.root,
		Roles:    r.roles,
		Writable: r.write,
		Revision: r.revision,
	}
	if s.Auth {
		s.User = v.user
		s.ByCertificate = !v.token && !v.cfg.local
	}
	return s, nil
}
