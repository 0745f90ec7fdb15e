package errs

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// Error is an error of the wire API. Its values are the variables of this package, which can be
// compared with errors.Is, and the results of [Refusal] and [PrefixQuota].
type Error struct {
	kind Kind
	wire Kind
	text string
}

// Error returns the text that is sent to clients.
func (e *Error) Error() string { return e.text }

// Kind returns the kind of the error.
func (e *Error) Kind() Kind { return e.kind }

// WireCode returns the number of the gRPC code with which the error is sent. It differs from the
// kind only for the two errors that the package comment names.
func (e *Error) WireCode() Kind { return e.wire }

// newError returns an error that is sent with its kind as the code.
func newError(kind Kind, text string) *Error {
	return &Error{kind: kind, wire: kind, text: text}
}

// newUnknown returns an error that is sent with the code Unknown.
func newUnknown(kind Kind, text string) *Error {
	return &Error{kind: kind, wire: Unknown, text: text}
}

// Code returns the number of the gRPC code and the text to send for err. If err is or wraps an
// [Error], they are those of the Error. Otherwise the text is that of err, and the code is
// Canceled, DeadlineExceeded or Unknown. For nil it returns OK and an empty text.
func Code(err error) (code uint32, text string) {
	if err == nil {
		return uint32(OK), ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return uint32(e.wire), e.text
	}
	switch {
	case errors.Is(err, context.Canceled):
		return uint32(Canceled), err.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return uint32(DeadlineExceeded), err.Error()
	}
	return uint32(Unknown), err.Error()
}

// KindOf returns the kind of err. If err neither is nor wraps an [Error], this is the code that
// [Code] returns.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.kind
	}
	code, _ := Code(err)
	return Kind(code)
}

// FromText returns the error with exactly this text, or false if there is none. The text may lack
// the name of the flag for large responses, or be that of a [PrefixQuota].
func FromText(text string) (*Error, bool) {
	if details, ok := strings.CutPrefix(text, ErrPrefixQuota.text+": "); ok {
		return PrefixQuota(details), true
	}
	e, ok := byText[text]
	return e, ok
}

// All returns all errors of this package in a new slice.
func All() []*Error { return slices.Clone(table) }
