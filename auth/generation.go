package auth

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/api/errs"
)

// WithGeneration returns the names of the users who have a [User.Generation], in ascending order.
func (s *State) WithGeneration() []string {
	return slices.DeleteFunc(s.Users(), func(name string) bool { return s.User(name).Generation == "" })
}

// BeginGeneration sets [User.Generation], unless the user has one. It needs format level 5.
func (s *Store) BeginGeneration(user, generation string) error {
	switch u := s.current.User(user); {
	case u == nil:
		return errs.ErrUserNotFound
	case u.Generation == "":
		s.change(func(st *State) { s.setGeneration(st, u, generation) })
	}
	return nil
}

// RevokeGeneration clears [User.Generation] if it is the given one. An empty one stands for any.
func (s *Store) RevokeGeneration(user, generation string) error {
	switch u := s.current.User(user); {
	case u == nil:
		return errs.ErrUserNotFound
	case u.Generation != "" && (generation == "" || generation == u.Generation):
		s.change(func(st *State) { s.setGeneration(st, u, "") })
	}
	return nil
}

// DropGenerations revokes the credentials of all users, for a lower format level. The revision stays.
func (s *Store) DropGenerations() {
	next := s.current.clone()
	for _, name := range s.current.WithGeneration() {
		s.setGeneration(next, s.current.User(name), "")
	}
	s.current = next
}

func (s *Store) setGeneration(st *State, u *User, generation string) {
	u = u.clone()
	u.Generation = strings.Clone(generation)
	s.putUser(st, u)
}
