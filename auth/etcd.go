package auth

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
)

// Etcd makes those changes of a Store for which etcd has other rules. It is for the replay of etcd's log.
// In etcd, names have no limit, each grant increments the revision, and a role can have a range twice.
type Etcd struct{ Store *Store }

// AddUser is like [Store.AddUser].
func (e Etcd) AddUser(name string, hash []byte, noPassword bool) error {
	return e.Store.addUser(name, hash, noPassword, len(name))
}

// AddRole is like [Store.AddRole].
func (e Etcd) AddRole(name string) error { return e.Store.addRole(name, len(name)) }

// GrantPermission is like [Store.GrantPermission]. It replaces a permission only if that is the first one
// with its key, and adds one otherwise.
func (e Etcd) GrantPermission(name string, p *authpb.Permission) error {
	r, grant, err := e.Store.checkGrant(name, p)
	if err != nil {
		return err
	}
	byKey := func(a, b *authpb.Permission) int { return bytes.Compare(a.GetKey(), b.GetKey()) }
	all := slices.Clone(r.stored)
	if i, found := slices.BinarySearchFunc(all, grant, byKey); found && comparePermissions(all[i], grant) == 0 {
		all[i] = grant
	} else {
		all = append(all, grant)
		slices.SortFunc(all, byKey) // not stable, but etcd uses the same algorithm
	}
	e.Store.change(func(st *State) { e.Store.putRole(st, newRole(r.name, all)) })
	return nil
}

// RevokePermission is like [Store.RevokePermission], and revokes all copies.
func (e Etcd) RevokePermission(name string, key, end []byte) error {
	r := e.Store.current.role(name)
	if r == nil {
		return errs.ErrRoleNotFound
	}
	revoked := &authpb.Permission{Key: key, RangeEnd: end}
	all := slices.DeleteFunc(slices.Clone(r.stored), func(p *authpb.Permission) bool {
		return comparePermissions(p, revoked) == 0
	})
	if len(all) == len(r.stored) {
		return errs.ErrPermissionNotGranted
	}
	e.Store.change(func(st *State) { e.Store.putRole(st, newRole(r.name, all)) })
	return nil
}

// Finish ends the replay. etcd refuses all credentials of earlier revisions, and does not record when a
// password was changed. Finish sets [User.Since] so that these credentials remain invalid.
func (e Etcd) Finish() {
	s := e.Store
	next := s.current.clone()
	for _, u := range s.current.users {
		u = u.clone()
		u.Since = next.Revision
		s.putUser(next, u)
	}
	s.current = next
}

// MergePermissions replaces the permissions of a role for the same range by one that allows as much.
// Only etcd stores such copies, and a grant or revoke would change just one of them. The revision stays.
func (s *Store) MergePermissions() {
	next := s.current.clone()
	for _, r := range s.current.roles {
		var merged []*authpb.Permission
		for _, p := range r.permissions {
			if last := len(merged) - 1; last >= 0 && comparePermissions(merged[last], p) == 0 {
				merged[last] = union(merged[last], p)
			} else {
				merged = append(merged, p)
			}
		}
		if len(merged) < len(r.permissions) {
			s.putRole(next, newRole(r.name, merged))
		}
	}
	s.current = next
}

// union returns the permission that allows what two permissions for the same range allow.
func union(a, b *authpb.Permission) *authpb.Permission {
	allowsNothing := func(p *authpb.Permission) bool { return authpb.Permission_Type_name[int32(p.GetPermType())] == "" }
	switch {
	case allowsNothing(a):
		return b
	case allowsNothing(b), a.GetPermType() == b.GetPermType():
		return a
	}
	return &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: a.GetKey(), RangeEnd: a.GetRangeEnd()}
}
