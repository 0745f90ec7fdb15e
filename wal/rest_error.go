package wal

// This file lets offline tools reach the intact rest of a damaged WAL, through the error of [Read].
//
// A member must never start from that rest, because the damaged part may have had its vote.

// RestError is the error of [Read] for a damaged WAL. Log is a *[Recovered].
type RestError[Log any] struct {
	Err error
	// Continuing reads the WAL again, and returns the part after the last damage. It fails unless that part provably
	// has all entries of the WAL after the committed entry with the given index and term.
	//
	// The hard state of the result may be outdated, and the term of its start is 0 if it is unknown.
	Continuing func(index, term uint64) (Log, error)
}

// Error returns the text of Err.
func (e *RestError[Log]) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *RestError[Log]) Unwrap() error { return e.Err }
