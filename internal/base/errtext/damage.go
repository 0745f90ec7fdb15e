package errtext

import "regexp"

// replacement matches the advice to replace a member, with which the errors for its damaged files end.
var replacement = regexp.MustCompile(`(; keep the file; if other members|; nothing was changed: check the disk|[;,] (or |then )?remove this member and add it again).*`)

// WithoutReplacement returns an error that wraps err, and whose text lacks the advice to replace a damaged member. It
// is for callers that know a shorter way.
func WithoutReplacement(err error) error { return shortened{err} }

type shortened struct{ error }

func (s shortened) Error() string { return replacement.ReplaceAllString(s.error.Error(), "") }
func (s shortened) Unwrap() error { return s.error }
