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
		err, ok := args[len(args)-1].(error)
		if !ok {
			err = errors.New(format)
		}
		panic(stopped{err})
	}
}

// commit is tx.Commit. After an error, the caller must call tx.Rollback, and must write nothing more to the file.
//
// The file has a logger only during a commit, because any logger costs four allocations in each Put.
func (f *dataFile) commit(tx *bbolt.Tx) (err error) {
	f.setLogger(stopper)
	defer func() {
		switch p := recover().(type) {
		case nil:
		case stopped:
			err = p.error
		default:
			panic(p)
		}
	}()
	if err := tx.Commit(); err != nil {
		return err
	}
	f.setLogger(nil) // not after a fault: bbolt may then keep a lock for which a reader waits with loggerMu
	return nil
}

// setLogger replaces bbolt's logger. Only the goroutine that writes the file may call it. Of the methods that other
// goroutines use, Begin and Sync read the logger; see beginTx and Sync.
func (f *dataFile) setLogger(l bbolt.Logger) {
	f.loggerMu.Lock()
	defer f.loggerMu.Unlock()
	*privateField[bbolt.Logger](f.DB, "logger") = l
}
