package backend

import (
	"errors"
	"io"
	"log"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
)

// failedSteps begin the messages that bbolt logs directly before it rolls a commit back. It holds no lock then, except
// for that of the transaction.
var failedSteps = []string{
	"allocating failed",
	"spilling data onto dirty pages failed",
	"growing db size failed",
	"writing data failed",
	"writeMeta failed",
}

// rollbackStopper keeps bbolt from rolling back a failed commit by itself. For that, bbolt would read all pages on a
// goroutine of its own, where a damaged page ends the process. A failing disk causes both faults together. Nothing
// is written after a failed commit, so nobody needs the result. The logger is bbolt's only hook at that point.
type rollbackStopper struct{ bbolt.DefaultLogger }

// stopper has no state, so all files share it.
var stopper = &rollbackStopper{bbolt.DefaultLogger{Logger: log.New(io.Discard, "", 0)}}

// stopped is the value of the panic that ends a commit.
type stopped struct{ error }

// Errorf ends a commit that has failed.
func (*rollbackStopper) Errorf(format string, args ...any) {
	if slices.ContainsFunc(failedSteps, func(step string) bool { return strings.HasPrefix(format, step) }) {
		err := errors.New(format)
		for _, arg := range args {
			if cause, ok := arg.(error); ok {
				err = cause
			}
		}
		panic(stopped{err})
	}
}

// commit is tx.Commit. After an error, the caller must call rollback, and must write nothing more to the file.
func (f *dataFile) commit(tx *bbolt.Tx) error {
	if err := f.gate.enter(&f.gate.commits); err != nil {
		return err
	}
	defer f.gate.commits.Unlock()
	return untilStopped(tx.Commit)
}

// untilStopped calls commits, which commits transactions. It returns the error of one that the stopper has ended.
func untilStopped(commits func() error) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case stopped:
			err = p.error
		default:
			panic(p)
		}
	}()
	return commits()
}
