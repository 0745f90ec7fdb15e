package auth

// Untouched reports whether nobody has changed users or roles, except for what a cluster with a secret
// does at its founding: it adds root without a password, and grants it the role root.
func (s *State) Untouched() bool {
	root := s.User(Root)
	return s.Revision <= 1 || root != nil && root.NoPassword && (s.Revision == 2 || s.Revision == 3 && root.has(Root))
}
