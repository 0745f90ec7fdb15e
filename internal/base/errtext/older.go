package errtext

import (
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/internal/base/advice"
)

// Shows reports whether a text without a code describes a problem of a kind.
func Shows(text string, kind advice.Kind) bool {
	return kind == advice.NeedsTLS && LacksTLS(text) ||
		kind == advice.ReadsArchive && strings.HasSuffix(text, "it has no data yet, and reads its archive") ||
		kind == advice.WaitsWithDamage && strings.Contains(text, "it has data, which are damaged")
}

// DialCause returns the cause in the message of a failed dial.
func DialCause(message string) string {
	cause, _ := ConnectionCause(message)
	return cause
}

// CannotReadmit reports whether err is the answer of a leader before release 0.6.0 to a damaged member.
func CannotReadmit(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unimplemented ||
		strings.HasPrefix(s.Message(), "the members of this cluster were started without --join")
}
