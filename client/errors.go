package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/protocol/errtext"
)

// ErrUnknownOutcome is the error of a write that may or may not have been applied. Test for it with errors.Is.
//
// Put, Delete and every Txn that can write run exactly once. Each has an id, and the cluster remembers its outcome.
// So the client repeats an interrupted write like a read, and gets the first result. That is not possible in these
// cases:
//
//   - The context ends, [RetryPolicy].MaxAttempts is reached, or the client is closed.
//   - The endpoint is etcd, coordd grpc-proxy or a cluster below format level 3, or the client uses [NewFromConn]
//     with a connection of the program.
//   - A proxy does not forward the service coordd.Calls. Until an endpoint has answered that service, a write
//     assumes this after two failed calls, or after one if its deadline is near.
//   - The program has set an idempotency key, and so repeats the write itself.
//   - Between two attempts, the cluster was restored or recovered, or the response was compacted
//     (errs.ErrResponseGone).
//   - A member refuses the second attempt.
//   - The cluster has dropped the result. It keeps the last result of each of about 60,000 writers.
//
// Then these writes run at most once, as Compact and membership changes always do. They are repeated only if the
// server certainly did not run them: the request was never written to a connection, or the server refused it.
// Otherwise the error satisfies
//
//	errors.Is(err, client.ErrUnknownOutcome)
//
// Then the write may have been applied, or may still be applied later. So a read that does not show
// the write proves nothing. A repetition is safe if the write is a Txn with a condition on the
// ModRevision, and keeps its original condition. After any other error, the write was not applied
// and will not be.
//
// That does not hold for calls that may safely run twice, such as Grant, Revoke, Lock and Unlock. After any
// [CallError], such as a timeout, they may still take effect.
var ErrUnknownOutcome = errors.New("client: write may or may not have been applied")

var (
	// ErrClosed is returned after Close of a client, a watcher or a keeper.
	ErrClosed = errors.New("client: closed")
	// ErrNoEndpoints is returned for an empty list of endpoints.
	ErrNoEndpoints = errors.New("client: no endpoints given")
	// ErrLeaseUnconfirmed is the error of a keeper whose lease could not be renewed in time. The lease may or may
	// not exist.
	ErrLeaseUnconfirmed = errors.New("client: lease could not be renewed in time and may have expired")
)

// CallError is returned when a call failed without a definite response of a server: the context
// ended, the endpoint could not be reached, or the server does not know the outcome.
type CallError struct {
	// Method is the full name of the method, such as /etcdserverpb.KV/Put.
	Method string
	// Endpoint is the endpoint of the last attempt, or empty if there was none.
	Endpoint string
	// MaybeApplied reports whether the call is a write that may or may not have been applied.
	MaybeApplied bool
	// Err is the cause: a context error, an error of package errs, or a gRPC status error.
	Err error
	// Last is the error of the last attempt, if Err is a context error and an attempt had failed
	// before.
	Last error
}

// Error returns the cause, the endpoint, the error of the last attempt, and whether the outcome is
// unknown.
func (e *CallError) Error() string {
	var b strings.Builder
	b.WriteString(errtext.Message(e.Err))
	if e.Endpoint != "" {
		fmt.Fprintf(&b, " (endpoint %s", e.Endpoint)
		if e.Last != nil {
			fmt.Fprintf(&b, ": %s", errtext.Message(e.Last))
		}
		b.WriteByte(')')
	}
	if e.MaybeApplied {
		b.WriteString("; the write may or may not have been applied")
	}
	return b.String()
}

// Unwrap returns Err and, if it is set, Last.
func (e *CallError) Unwrap() []error {
	if e.Last != nil {
		return []error{e.Err, e.Last}
	}
	return []error{e.Err}
}

// Is reports whether target is ErrUnknownOutcome and the write may have been applied.
func (e *CallError) Is(target error) bool { return target == ErrUnknownOutcome && e.MaybeApplied }

// withAdvice adds the next step to err that an embedded node has attached to the gRPC error of a call.
func withAdvice(err, call error) error {
	type adviser interface {
		error
		Advice() string
	}
	if advised, ok := errors.AsType[adviser](call); ok {
		return fmt.Errorf("%w: %s", err, advised.Advice())
	}
	return err
}

// CompactedError ends a watcher when the server has compacted the next revision that the watcher
// needs. errors.Is reports true for errs.ErrCompacted. To continue, read the keys and watch from
// the revision after that read.
type CompactedError struct {
	// NextRevision is the next revision that the watcher needed.
	NextRevision int64
	// CompactRevision is the oldest revision from which a watch can start, or 0 if the server did
	// not report it.
	CompactRevision int64
}

// Error returns a text with both revisions.
func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v (needed revision %d, oldest is %d)", errs.ErrCompacted, e.NextRevision, e.CompactRevision)
}

// Unwrap returns errs.ErrCompacted.
func (e *CompactedError) Unwrap() error { return errs.ErrCompacted }
