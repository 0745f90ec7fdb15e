package errtext

// This file has the fallbacks for libraries that offer only a text. gRPC is the usual cause: of a failed connection or
// handshake, it keeps no error of net, of crypto/tls or of coordd, but only the text.

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/lazy"
)

func containsAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// Message returns the text of an error without the prefix "rpc error: code = ..." of gRPC.
func Message(err error) string {
	if s, ok := status.FromError(err); ok && s.Message() != "" {
		return s.Message()
	}
	return err.Error()
}

// TooLarge reports whether a call has failed because of the size of a message, at a limit of the server or of gRPC.
// Other errors with the code ResourceExhausted, such as a limit on the number of calls, do not count.
func TooLarge(err error) bool {
	return errors.Is(err, errs.ErrRequestTooLarge) ||
		status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max")
}

// TooLargeToSend reports whether gRPC has refused a request on this side because of its size. The error for a message
// that is too large to receive can mean the response, unless the request was not sent.
func TooLargeToSend(err error, sent bool) bool {
	if status.Code(err) != codes.ResourceExhausted {
		return false
	}
	text := err.Error()
	return strings.Contains(text, "trying to send message larger") || !sent && strings.Contains(text, "message larger")
}

// TooLargeToReceive reports whether gRPC has refused to read a message with a size in bytes. Clients and servers have
// the same text for that.
func TooLargeToReceive(err error, size int) bool {
	return status.Code(err) == codes.ResourceExhausted &&
		strings.Contains(err.Error(), fmt.Sprintf("received message larger than max (%d vs.", size))
}

// TooDeep reports whether coordd or etcd could not decode a transaction because of its nesting. gRPC gives all errors
// of a codec the code Internal. The message is the request, because no response is nested more deeply than that.
func TooDeep(err error) bool {
	return status.Code(err) == codes.Internal &&
		containsAny(err.Error(), "codec: transaction nested more than", "exceeded maximum recursion depth")
}

// UnknownService reports whether a server lacks the whole service of a call.
func UnknownService(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unimplemented && strings.Contains(s.Message(), "unknown service")
}

// HTTPNotFound is gRPC's text for the answer of a member to a call that has reached it over HTTP/1.1. The status code
// does not tell that answer from a missing method.
const HTTPNotFound = "unexpected HTTP status code received from server: 404"

// LacksGRPC reports whether err has the text [HTTPNotFound].
func LacksGRPC(err error) bool { return strings.Contains(Message(err), HTTPNotFound) }

// Peer begins the errors of a member's peer port. A status does not say whether the server or gRPC itself has made it.
const Peer = "peer: "

// BrokeAfterDial reports whether a call to a peer port has reached a server that did not answer like a member, although
// no certificate was refused.
func BrokeAfterDial(s *status.Status) bool {
	return s.Code() == codes.Unavailable && !strings.HasPrefix(s.Message(), Peer) &&
		!containsAny(s.Message(), "while dialing", "certificate")
}

// ConnectionCause returns a message without the texts that gRPC adds around the cause of a failed connection. silent
// is true if the server has accepted the connection, but has not answered in time.
func ConnectionCause(message string) (cause string, silent bool) {
	if _, quoted, found := strings.Cut(message, "connection error: desc = "); found {
		if unquoted, err := strconv.Unquote(quoted); err == nil {
			message = unquoted
		}
	}
	message = strings.TrimPrefix(message, "transport: Error while dialing: ")
	message = strings.TrimPrefix(message, "transport: authentication handshake failed: ")
	return message, silentPreface().MatchString(message)
}

var silentPreface = lazy.Regexp(
	`(?s)^error reading server preface: .*(use of closed network connection|i/o timeout|deadline exceeded)$`)

// connectTimeout matches gRPC's errors for a dial or a handshake that has reached its limit.
var connectTimeout = lazy.Regexp(`^connection error: desc = "(transport: Error while dialing|` +
	`transport: authentication handshake failed|error reading server preface): .*(i/o timeout|deadline exceeded)"$`)

// ConnectTimedOut reports whether a call was not sent because the last attempt to connect has timed out.
func ConnectTimedOut(err error) bool { return err != nil && connectTimeout().MatchString(Message(err)) }

// DialFailed reports whether a call has got no TCP connection.
func DialFailed(err error) bool { return strings.Contains(fmt.Sprint(err), "dial tcp") }

var serverDown = lazy.Regexp(`[Cc]onnection refused|actively refused|no route to host|dial tcp .*: i/o timeout`)

// ServerDown reports whether a connection has failed because the process or the machine of the server is down.
func ServerDown(text string) bool { return serverDown().MatchString(text) }

// LookupFailed reports whether a connection has failed at the look-up of a host name.
func LookupFailed(text string) bool { return containsAny(text, "no such host", "lookup ") }

// Refused reports whether the other machine has refused a connection.
func Refused(text string) bool { return strings.Contains(text, "refused") }

// NoPreface reports whether a server has ended a connection before it has spoken HTTP/2, as one with TLS does.
func NoPreface(text string) bool { return strings.Contains(text, "error reading server preface") }

// MayLackTLS reports whether a connection without TLS, without a certificate or without the right CA fails like this.
func MayLackTLS(text string) bool {
	return containsAny(text, "server preface", "connection reset", "broken pipe", "certificate required", "unknown authority")
}

// RefusedByTLS reports whether one side of a connection has not accepted the TLS of the other.
func RefusedByTLS(text string) bool {
	return containsAny(text, "x509: ", "remote error: tls: ", "look like a TLS handshake")
}

// ServerFailedTLS reports whether a handshake has failed because of an error inside the server, which may recover.
func ServerFailedTLS(text string) bool {
	return strings.Contains(text, "remote error: tls: internal error")
}

// CertificateFault is the reason why a handshake has refused a certificate.
type CertificateFault int

// These are the results of [Certificate].
const (
	NoFault   CertificateFault = iota
	UnknownCA                  // this side does not trust the CA
	Expired                    // the certificate of either side has expired
	Invalid                    // this side has another reason, such as a wrong name
)

// Certificate returns the fault that the text of a failed handshake shows.
func Certificate(text string) CertificateFault {
	switch {
	case strings.Contains(text, "signed by unknown authority"):
		return UnknownCA
	case strings.Contains(text, "expired"):
		return Expired
	case strings.Contains(text, "x509: "):
		return Invalid
	}
	return NoFault
}

// tlsWords matches the errors of Go's TLS and of members about certificates, but not host names.
var tlsWords = lazy.Regexp(`\bx509: |\btls: | TLS\b| certificate\b`)

// AboutTLS reports whether the error of a connection is about TLS or a certificate.
func AboutTLS(text string) bool { return tlsWords().MatchString(text) }

// Credentials begins the advice that client.WithCredentialsDir adds to the error of a handshake.
const Credentials = "the credentials in "

// CutCredentials divides the text of a failed handshake before that advice.
func CutCredentials(text string) (failure, advice string) {
	failure, _, _ = strings.Cut(text, ": "+Credentials)
	return failure, strings.TrimPrefix(text[len(failure):], ": ")
}

// CertificateExpired reports whether a handshake has failed because the client's certificate has expired.
func CertificateExpired(err error) bool {
	failure, advice := CutCredentials(err.Error())
	return strings.Contains(failure, "remote error: tls: expired certificate") || strings.Contains(advice, " expired at ")
}

// SecretsDiffer reports whether a handshake has failed because its ends have no secret in common.
func SecretsDiffer(text string) bool { return containsAny(text, "the secrets differ", "has no secret") }

var otherSecret = lazy.Regexp(`the secrets differ: the other end has ([[:xdigit:]]+),`)

// OtherSecret returns the id of the server's oldest secret, if err says that a dialer of package secret has no secret
// in common with it. Otherwise it returns "".
func OtherSecret(err error) string {
	if match := otherSecret().FindStringSubmatch(fmt.Sprint(err)); match != nil {
		return match[1]
	}
	return ""
}

// JSONProblem returns the text of an error of protojson without its prefix, and whether a field lacks valid base64.
func JSONProblem(err error) (text string, notBase64 bool) {
	text = strings.ReplaceAll(err.Error(), "\u00a0", " ") // in some builds of protojson
	return strings.TrimPrefix(text, "proto: "), strings.Contains(text, "invalid value for bytes")
}

// UnknownFlag returns the name of the flag that an error of package flag reports as unknown, or "".
func UnknownFlag(err error) string {
	_, name, _ := strings.Cut(fmt.Sprint(err), "flag provided but not defined: -")
	return name
}

// SuggestsCommands reports whether err is that of cobra for an unknown command, with similar ones below it.
func SuggestsCommands(err error) bool {
	return strings.HasPrefix(err.Error(), "unknown command ") && strings.Contains(err.Error(), "\nDid you mean")
}

// JSONEndsEarly reports whether err is the syntax error of package json for input that ends within a value.
func JSONEndsEarly(err error) bool {
	e, ok := errors.AsType[*json.SyntaxError](err)
	return ok && e.Error() == "unexpected end of JSON input"
}
