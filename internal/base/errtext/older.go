package errtext

// This file has the fallbacks for members and proxies of older releases, which send a text without a code. The texts
// are those of released programs, so they never change.

import (
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/internal/base/advice"
)

// Shows reports whether a text of a release before 0.9 describes a problem of a kind. Only package errcode calls it.
func Shows(text string, kind advice.Kind) bool {
	switch kind {
	case advice.NoUsers:
		return strings.Contains(text, "coordd: this member has not received the users")
	case advice.NotInNamespace:
		return strings.Contains(text, "is not supported in a namespace")
	case advice.ReadsArchive:
		return strings.HasSuffix(text, "it has no data yet, and reads its archive")
	case advice.WaitsWithDamage:
		return strings.Contains(text, "it has data, which are damaged")
	case advice.ArchiveNeedsLevel:
		return strings.Contains(text, "the archive waits for format level")
	case advice.NeedsTLS:
		return LacksTLS(text)
	case advice.SecretsDiffer: // gRPC drops the kind of a failed handshake, so this release needs the text too.
		return strings.Contains(text, "the secrets differ") || strings.Contains(text, "has no secret")
	case advice.OtherCluster:
		ids := twoClusters.FindStringSubmatch(text)
		return ids != nil && ids[1] != ids[2] || OtherOrigin(text) != 0
	}
	return false
}

var twoClusters = regexp.MustCompile(
	`of cluster (\w+) (?:called|answered at the peer URL of) member \w+ of cluster (\w+)`)

// CutUndecided returns two beginnings of the problem in a verdict of a release before 0.9, if it is about diverged
// timelines: the cause alone, and the cause with the timelines. Only package errcode calls it.
func CutUndecided(problem string) (cause, description string, ok bool) {
	description, _, ok = strings.Cut(problem, "; `coordd backup choose ")
	cause, _, _ = strings.Cut(description, "; ")
	return cause, description, ok
}

// AboutSecretFile reports whether the TLS error in a report of a release before 0.9 is about the secret file. Only
// package errcode calls it.
func AboutSecretFile(tlsError string) bool { return strings.HasPrefix(tlsError, "secret file ") }

// OtherOrigin returns the origin of a member that has refused a peer of another origin with a message, or 0. A release
// of format level 1 reveals its origin in no other way.
func OtherOrigin(message string) (origin uint64) {
	_, origins, _ := strings.Cut(message, "(origins ")
	_, _ = fmt.Sscanf(origins, "%x and %x", new(uint64), &origin) // leaves 0
	return origin
}

// CannotReadmit reports whether err is the answer of a leader before release 0.6.0 to a member that asks to be replaced
// after damage. Such a leader takes the caller for a new member, or lacks the call Join.
func CannotReadmit(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unimplemented ||
		strings.HasPrefix(s.Message(), "the members of this cluster were started without --join")
}
