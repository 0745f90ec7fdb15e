package auth

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/interval"
)

// access is what a user may do.
type access struct {
	rolesChanged uint64 // State.rolesChanged of the state from which it was computed
	root         bool
	read, write  interval.Tree[struct{}]
}

// access returns what u may do. The result is kept in u until a role changes.
func (s *State) access(u *User) *access {
	if a := u.access.Load(); a != nil && a.rolesChanged == s.rolesChanged {
		return a
	}
	a := &access{rolesChanged: s.rolesChanged, root: u.has(Root)}
	for _, name := range u.Roles {
		r := s.role(name)
		if r == nil {
			continue
		}
		for _, p := range r.permissions {
			allowed := rangeOf(p.GetKey(), p.GetRangeEnd())
			switch p.GetPermType() { // an unknown type allows nothing
			case authpb.Permission_READ:
				a.read.Insert(allowed, struct{}{})
			case authpb.Permission_WRITE:
				a.write.Insert(allowed, struct{}{})
			case authpb.Permission_READWRITE:
				a.read.Insert(allowed, struct{}{})
				a.write.Insert(allowed, struct{}{})
			}
		}
	}
	u.access.Store(a)
	return a
}

// rangeOf converts a range of the API. An empty end stands for the key alone, and a single zero byte
// for no upper bound.
func rangeOf(key, end []byte) interval.Range {
	switch {
	case len(end) == 0:
		return interval.Point(key)
	case len(end) == 1 && end[0] == 0:
		return interval.Range{Begin: key}
	}
	return interval.Range{Begin: key, End: end}
}

// caller returns what c may do. It returns nil if the caller may do everything because it is a
// member, or because authentication is disabled.
func (s *State) caller(c Caller) (*access, error) {
	if !s.Enabled || c.Member {
		return nil, nil
	}
	if c.User == "" {
		return nil, errs.ErrUserEmpty
	}
	u := s.User(c.User)
	switch {
	case u == nil, c.Generation != "" && c.Generation != u.Generation:
		return nil, errs.ErrPermissionDenied
	case c.Revision < u.Since:
		return nil, errs.ErrAuthOldRevision
	}
	return s.access(u), nil
}

// Revokes reports whether s may refuse something that an earlier state allowed. It returns false if users, roles and
// permissions were only added.
func (s *State) Revokes(before *State) bool {
	if !s.Enabled || !before.Enabled {
		return s.Enabled
	}
	return slices.ContainsFunc(before.users, s.revokesFromUser) || slices.ContainsFunc(before.roles, s.revokesFromRole)
}

// revokesFromUser reports whether a user of an earlier state has lost its credentials or a role.
func (s *State) revokesFromUser(before *User) bool {
	u := s.User(before.Name)
	if u == nil || u.Since != before.Since || u.Generation != before.Generation {
		return true
	}
	return u != before && slices.ContainsFunc(before.Roles, func(role string) bool { return !u.has(role) })
}

// revokesFromRole reports whether a role of an earlier state was deleted or has lost a permission.
func (s *State) revokesFromRole(before *role) bool {
	r := s.role(before.name)
	if r == nil {
		return true
	}
	return r != before && slices.ContainsFunc(before.permissions, func(p *authpb.Permission) bool {
		i, found := slices.BinarySearchFunc(r.permissions, p, comparePermissions)
		return !found || r.permissions[i].GetPermType() != p.GetPermType()
	})
}

// Known returns nil if the caller is an authenticated user. Otherwise it returns
// [errs.ErrUserEmpty] without credentials, [errs.ErrPermissionDenied] if the user was deleted, or
// [errs.ErrAuthOldRevision] if its password was changed. The other checks return these errors, too.
// All checks return nil while authentication is disabled.
func (s *State) Known(c Caller) error {
	_, err := s.caller(c)
	return err
}

// Admin returns nil if the caller has the role root, and otherwise [errs.ErrPermissionDenied], or
// [errs.ErrUserNotFound] if the user was deleted.
func (s *State) Admin(c Caller) error {
	a, err := s.caller(c)
	switch {
	case err != nil && c.User != "" && s.User(c.User) == nil:
		return errs.ErrUserNotFound
	case err == nil && a != nil && !a.root:
		return errs.ErrPermissionDenied
	}
	return err
}

// Read returns nil if the caller may read all keys of a range of the API, and otherwise
// [errs.ErrPermissionDenied].
func (s *State) Read(c Caller, key, end []byte) error {
	a, err := s.caller(c)
	if err == nil && a != nil && !a.root && !covers(&a.read, key, end) {
		err = errs.ErrPermissionDenied
	}
	return err
}

// Write returns nil if the caller may write all keys of a range of the API, and otherwise
// [errs.ErrPermissionDenied].
func (s *State) Write(c Caller, key, end []byte) error {
	a, err := s.caller(c)
	if err == nil && a != nil && !a.root && !covers(&a.write, key, end) {
		err = errs.ErrPermissionDenied
	}
	return err
}

// PermittedUntil returns the furthest end of the caller's permissions of a kind, READ or WRITE, that
// contain key. The end is nil if there is no upper bound. ok is false if the key is not permitted.
// Callers must not modify the end.
func (s *State) PermittedUntil(c Caller, kind authpb.Permission_Type, key []byte) (end []byte, ok bool) {
	a, err := s.caller(c)
	if err != nil || a == nil || a.root {
		return nil, err == nil
	}
	ranges := &a.write
	if kind == authpb.Permission_READ {
		ranges = &a.read
	}
	ranges.Stab(key, func(r interval.Range, _ struct{}) bool {
		if r.End == nil || bytes.Compare(r.End, end) > 0 {
			end, ok = r.End, true
		}
		return end != nil
	})
	return end, ok
}

// covers reports whether all keys of a range of the API are in t. A range without keys needs the
// permission for its first key, so that an empty range is no way around the check.
func covers(t *interval.Tree[struct{}], key, end []byte) bool {
	if r := rangeOf(key, end); len(end) > 0 && !r.Empty() {
		return t.Covers(r)
	}
	found := false
	t.Stab(key, func(interval.Range, struct{}) bool {
		found = true
		return false
	})
	return found
}
