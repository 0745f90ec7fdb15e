package errtext

// This file has the errors of etcd's v3 API, in which the text is the identity of an error. Package errs has added
// some of coordd in the same form, and they are a promise to clients.

import (
	"fmt"
	"strings"

	"github.com/coordd/coordd/api/errs"
)

// Classify returns the error of package errs for a message, or nil, and the details that follow its text.
func Classify(message string) (known *errs.Error, details string) {
	for _, e := range []*errs.Error{errs.ErrTimeTooEarly, errs.ErrTimeAmbiguous, errs.ErrPrefixQuota} {
		if details, ok := strings.CutPrefix(message, e.Error()); ok {
			return e, details
		}
	}
	known, _ = errs.FromText(message)
	return known, ""
}

// IsRefusal reports whether a message is that of an [errs.Refusal], or its form for etcd's Go client, [errs.NotSent].
// The call has then changed nothing.
func IsRefusal(message string) bool {
	return strings.HasPrefix(message, errs.NotReady) || message == errs.NotSent
}

// RefusalReason returns the reason of the [errs.Refusal] that err is or quotes, or "". A quoted refusal may be that of
// another call.
func RefusalReason(err error) string {
	_, reason, _ := strings.Cut(fmt.Sprint(err), errs.NotReady)
	return reason
}

// CancelMessage returns the message in the cancel reason of a watch, which may be the whole text of a gRPC status.
func CancelMessage(reason string) string {
	if _, message, ok := strings.Cut(reason, "desc = "); ok {
		return message
	}
	return reason
}
