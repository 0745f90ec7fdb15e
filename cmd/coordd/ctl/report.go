package ctl

import (
	"errors"
	"io"

	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/keytext"
)

// Report writes an error of a command as "Error: ...", followed by lines with advice, if there is
// any. It returns the exit code of the process. If err is nil, it writes nothing and returns 0.
func Report(w io.Writer, err error) int {
	if err == nil {
		return 0
	}
	code := exit.Failed
	if e, ok := errors.AsType[*exit.Error](err); ok {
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
