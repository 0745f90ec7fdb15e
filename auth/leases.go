package auth

import (
	"slices"

	"github.com/coordd/coordd/api/errs"
)

// MaxLeases returns [User.MaxLeases], or 0 if there is no such user.
func (s *State) MaxLeases(user string) int64 {
	if u := s.User(user); u != nil {
		return u.MaxLeases
	}
	return 0
}

// IsolatesLeases reports whether any user has isolated leases.
func (s *State) IsolatesLeases() bool {
	return slices.ContainsFunc(s.users, func(u *User) bool { return u.MaxLeases != 0 })
}

// OwnerFor returns the owner of the leases that the caller is granted, or "" if they have none.
func (s *State) OwnerFor(c Caller) string {
	if !s.Enabled || c.Member {
		return ""
	}
	return c.User
}

// HidesLeases reports whether the leases of an owner do not exist for the caller. That is so between
// two users if either has isolated leases. Nothing is hidden from root.
//
// Leases without an owner are not hidden: they may be the caller's own, from before an upgrade.
func (s *State) HidesLeases(c Caller, owner string) bool {
	if owner == "" || owner == c.User {
		return false
	}
	return (s.MaxLeases(owner) != 0 || s.MaxLeases(c.User) != 0) && s.Admin(c) != nil
}

// SetMaxLeases sets [User.MaxLeases]. It needs format level 5.
func (s *Store) SetMaxLeases(user string, limit int64) error {
	switch u := s.current.User(user); {
	case limit < 0:
		return errs.ErrLeaseLimitInvalid
	case u == nil:
		return errs.ErrUserNotFound
	case u.MaxLeases != limit:
		s.change(func(st *State) { s.setMaxLeases(st, u, limit) })
	}
	return nil
}

// ShareAllLeases ends the isolation of all users, for a lower format level. The revision stays.
func (s *Store) ShareAllLeases() {
	next := s.current.clone()
	for _, u := range s.current.users {
		if u.MaxLeases != 0 {
			s.setMaxLeases(next, u, 0)
		}
	}
	s.current = next
}

func (s *Store) setMaxLeases(st *State, u *User, limit int64) {
	u = u.clone()
	u.MaxLeases = limit
	s.putUser(st, u)
}
