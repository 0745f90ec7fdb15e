package advice

import (
	"errors"
	"fmt"
)

// Error is an error whose next step is in the table.
type Error struct {
	Kind Kind
	// Reason states one fact, without advice.
	Reason error
	Values Values
}

// Errorf returns an [Error] whose advice names no values. It formats the reason like [fmt.Errorf].
func Errorf(kind Kind, format string, args ...any) error {
	return &Error{Kind: kind, Reason: fmt.Errorf(format, args...)}
}

// Error returns the reason, followed by the advice.
func (e *Error) Error() string { return Line(e.Kind, e.Reason.Error(), e.Values) }

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Reason }

// KindOf returns the kind of the first [Error] in the tree of err, or "".
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return ""
}
