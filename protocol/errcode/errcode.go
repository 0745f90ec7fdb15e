// Package errcode carries the kind of an error from one program of coordd to another, beside its text: as a detail of
// a gRPC status, or as a code in a header or a report. Receivers decide by the kind.
//
// This package is not a supported API: programs should use client or embed.
package errcode

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
)

// Status returns a status with the text of err, and with its kind as a detail.
func Status(code codes.Code, err error) *status.Status {
	plain := status.New(code, err.Error())
	detailed, err := plain.WithDetails(&coorddpb.ErrorKind{Kind: Of(err)})
	if err != nil {
		return plain // the receiver still has the text
	}
	return detailed
}

// Received returns the error for a code and a finished text that have arrived without gRPC. The code may be empty.
func Received(code, text string) error { return received{code, text} }

type received struct{ code, text string }

// Error returns the text, which has its sender's advice.
func (r received) Error() string { return r.text }

// Of returns the code to send for err, which this or another program has made. It is empty if err has no kind.
func Of(err error) string {
	if kind := advice.KindOf(err); kind != "" {
		return string(kind)
	}
	if r, ok := errors.AsType[received](err); ok {
		return r.code
	}
	for _, detail := range status.Convert(err).Details() {
		if d, ok := detail.(*coorddpb.ErrorKind); ok {
			return d.Kind
		}
	}
	return ""
}

// Is reports whether err, which may come from another program, has a kind.
func Is(err error, kind advice.Kind) bool {
	return Of(err) == string(kind)
}
