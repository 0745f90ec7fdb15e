// Package errtext recognizes coordd's errors of which only the text crosses the wire. Other code calls these
// functions, or errors.Is. Other releases send and recognize the same texts, so they must not change.
package errtext

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
)

// The parts by which texts are recognized, for their senders.
const (
	RestoredWaits    = "it has restored data, and waits for the other founders"
	Credentials      = "the credentials in "
	Peer             = "peer: "
	NotedSuccessor   = "has served at the same addresses"
	LaterCluster     = "was rebuilt or restored from this one, and has served at other addresses"
	RunningSuccessor = "which was recovered or restored to take its place"
	Predecessor      = "from which the first was recovered or restored"
	GivenUp          = "which a rebuild has given up for the first"
	Namesake         = "each has a member with the same name and address"
	Removed          = "permanently removed from the cluster"
)

// TooLarge reports whether a call has failed because of the size of a message, at a limit of the server or of gRPC.
// Other errors with the code ResourceExhausted, such as a limit on the number of calls, do not count.
func TooLarge(err error) bool {
	return errors.Is(err, errs.ErrRequestTooLarge) ||
		status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max")
}

// WasRemoved reports whether err has ended a member, or refused its start, because its cluster has removed it.
func WasRemoved(err error) bool { return strings.Contains(fmt.Sprint(err), Removed) }

// WaitsForFounders reports whether a member is not ready because its restored data have no cluster yet.
func WaitsForFounders(reason string) bool { return strings.HasPrefix(reason, RestoredWaits) }

// FromPeer reports whether the message of a failed call comes from the peer port of a member, and not from gRPC.
func FromPeer(message string) bool { return strings.HasPrefix(message, Peer) }

// LacksTLS reports whether a text says that a port with TLS has refused a plain connection.
func LacksTLS(text string) bool { return strings.Contains(text, "requires TLS") }

// NamesNotedSuccessor reports whether a member is quarantined, or has the alarm SPLIT, because of a restored cluster that
// only its archive shows.
func NamesNotedSuccessor(reason string) bool { return strings.Contains(reason, NotedSuccessor) }

// NamesLaterCluster reports whether a member warns of a restored cluster at other addresses, which its archive shows.
func NamesLaterCluster(reason string) bool { return strings.Contains(reason, LaterCluster) }

// NamesRunningSuccessor reports whether a member is quarantined because a cluster that was restored from its own has
// answered.
func NamesRunningSuccessor(reason string) bool { return strings.Contains(reason, RunningSuccessor) }

// NamesPredecessor reports whether a member is quarantined for the cluster from which its own was restored.
func NamesPredecessor(reason string) bool { return strings.Contains(reason, Predecessor) }

// NamesGivenUp reports whether a member is quarantined for a cluster that the rebuild of its own was meant to replace.
func NamesGivenUp(reason string) bool { return strings.Contains(reason, GivenUp) }

// NamesNamesake reports whether a member has the alarm SPLIT because of an unrelated cluster, which may be a separate
// service on a reused machine.
func NamesNamesake(reason string) bool { return strings.Contains(reason, Namesake) }

// CertificateExpired reports whether a handshake has failed because the client's certificate has expired.
func CertificateExpired(err error) bool {
	failure, advice := CutCredentials(err.Error())
	return strings.Contains(failure, "remote error: tls: expired certificate") || strings.Contains(advice, " expired at ")
}

// CutCredentials divides the text of a failed handshake before the advice that client.WithCredentialsDir has added.
func CutCredentials(text string) (failure, advice string) {
	failure, _, _ = strings.Cut(text, ": "+Credentials)
	return failure, strings.TrimPrefix(text[len(failure):], ": ")
}

// Message returns the text of an error without the prefix "rpc error: code = ..." of gRPC.
func Message(err error) string {
	if s, ok := status.FromError(err); ok && s.Message() != "" {
		return s.Message()
	}
	return err.Error()
}

// IsRefusal reports whether a message is that of an [errs.Refusal], so the call has changed nothing.
func IsRefusal(message string) bool { return strings.HasPrefix(message, errs.NotReady) }

// QuotesRefusal reports whether err is or quotes an [errs.Refusal], which may be that of another call.
func QuotesRefusal(err error) bool { return strings.Contains(fmt.Sprint(err), errs.NotReady) }

// RefusalReason returns the reason of the refusal that [QuotesRefusal] finds.
func RefusalReason(err error) (reason string, ok bool) {
	_, reason, ok = strings.Cut(fmt.Sprint(err), errs.NotReady)
	return reason, ok
}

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

// connectTimeout matches gRPC's errors for a dial or a handshake that has reached its limit.
var connectTimeout = regexp.MustCompile(`^connection error: desc = "(transport: Error while dialing|` +
	`transport: authentication handshake failed|error reading server preface): .*(i/o timeout|deadline exceeded)"$`)

// ConnectTimedOut reports whether a call was not sent because the last attempt to connect has timed out.
func ConnectTimedOut(err error) bool { return err != nil && connectTimeout.MatchString(Message(err)) }

// OneLine replaces the line breaks between joined errors by semicolons. It is for an error that is passed on as text,
// in which a command cannot tell those line breaks from the ones in names, and would escape them.
func OneLine(text string) string { return strings.ReplaceAll(text, "\n", "; ") }
