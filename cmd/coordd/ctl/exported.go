package ctl

import (
	"errors"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/keytext"
)

// ExitError is an error with an exit code. If Err is nil, nothing is printed.
type ExitError struct {
	Code int
	Err  error
}

// Error returns the text of Err, or the exit code if Err is nil.
func (e *ExitError) Error() string { return (*exit.Error)(e).Error() }

// Unwrap returns Err.
func (e *ExitError) Unwrap() error { return e.Err }

// ErrInterrupted is the error of a command that the user has interrupted.
var ErrInterrupted error = &ExitError{Code: exit.Interrupted}

// exported turns an error of package exit into an ExitError. That type is released, so it must be declared here,
// where the internal packages cannot import it.
func exported(err error) error {
	var e *exit.Error
	switch {
	case errors.Is(err, exit.ErrInterrupted):
		return ErrInterrupted
	case !errors.As(err, &e):
		return err
	case err == e || e.Err == nil:
		return (*ExitError)(e)
	}
	return &ExitError{e.Code, err}
}

// exportErrors makes a command and its sub-commands return [exported] errors. It is the last step of building them.
func exportErrors(c *cobra.Command) {
	for _, h := range []*runE{(*runE)(&c.Args), &c.PersistentPreRunE, &c.PreRunE, &c.RunE} {
		if run := *h; run != nil {
			*h = func(cmd *cobra.Command, args []string) error { return exported(run(cmd, args)) }
		}
	}
	for _, sub := range c.Commands() {
		exportErrors(sub)
	}
}

// Report writes an error of a command as "Error: ...", followed by lines with advice, if there is
// any. It returns the exit code of the process. If err is nil, it writes nothing and returns 0.
func Report(w io.Writer, err error) int {
	if err == nil {
		return 0
	}
	code := exit.Failed
	if e, ok := errors.AsType[*ExitError](err); ok {
		code = e.Code
		if e.Err == nil {
			return code
		}
	}
	_, isTerse := errors.AsType[terse](err)
	if errtext.SuggestsCommands(err) {
		err = keytext.Errorf("%s", keytext.Layout(err.Error())) // cobra quotes the name, and suggests others below it.
	}
	if isTerse {
		exit.WriteTersely(w, err)
	} else {
		exit.Write(w, "Error: ", err, "")
	}
	return code
}

// terse is an error that Report writes without advice.
type terse struct{ error }

// Unwrap returns the error.
func (t terse) Unwrap() error { return t.error }

// ForScripts returns an error that Report writes as etcdctl does, without advice, unless w is a terminal.
func ForScripts(w io.Writer, err error) error {
	if err == nil || terminal.Of(w) != nil {
		return err
	}
	return terse{err}
}

// ReadAsTyped makes a command and its sub-commands read numbers, durations and paths as people type them.
func ReadAsTyped(c *cobra.Command) { cliargs.ReadAsTyped(c) }

// TrimLists removes empty items, and spaces around items, from the flags that list addresses or cipher suites.
func TrimLists(flags *pflag.FlagSet) error { return cliargs.TrimLists(flags) }

// Similar returns a question with the names of the sub-commands that are most similar to a name, or "".
func Similar(c *cobra.Command, name string) string { return cliargs.Similar(c, name) }
