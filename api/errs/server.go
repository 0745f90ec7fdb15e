package errs

import (
	"errors"
	"strings"
)

// NotReady is the beginning of the text with which a member refuses calls while it is not ready. The reason follows. The
// code is Unavailable. Unlike after other errors of this kind, no write was applied.
const NotReady = "coordd: this member is not ready: "

// NotSent is the text of the code Unavailable after which etcd's Go client repeats a write, at its next endpoint. After
// any text with a reason it assumes that the write may have been applied. So a member refuses its writes with
// this text. The details of the status contain the refusal.
const NotSent = "there is no connection available"

// Refusal returns the error with which a member refuses a call for a reason, see [NotReady].
func Refusal(reason string) error { return newError(Unavailable, NotReady+reason) }

// IsRefusal reports whether err is or wraps a result of [Refusal].
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && strings.HasPrefix(e.text, NotReady)
}

// Errors of the server as a whole.
var (
	// ErrNotCapable means that the cluster version does not support the request yet.
	ErrNotCapable = newError(FailedPrecondition, "etcdserver: not capable")
	// ErrStopped means that the server is stopping.
	ErrStopped = newError(Unavailable, "etcdserver: server stopped")
	// ErrTimeout means that the request did not finish in time. A write may still be applied.
	ErrTimeout = newError(Unavailable, "etcdserver: request timed out")
	// ErrTimeoutDueToLeaderFail is like ErrTimeout, and the leader has failed during the request.
	ErrTimeoutDueToLeaderFail = newError(Unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
	// ErrTimeoutDueToConnectionLost is like ErrTimeout, and the connection to the leader was lost
	// during the request.
	ErrTimeoutDueToConnectionLost = newError(Unavailable, "etcdserver: request timed out, possibly due to connection lost")
	// ErrTimeoutWaitAppliedIndex means that the member did not apply the entries that a read needs
	// in time.
	ErrTimeoutWaitAppliedIndex = newError(Unavailable, "etcdserver: request timed out, waiting for the applied index took too long")
	// ErrUnhealthy means that the cluster has no healthy quorum.
	ErrUnhealthy = newError(Unavailable, "etcdserver: unhealthy cluster")
	// ErrCorrupt means that the CORRUPT alarm is active, because members have different data.
	ErrCorrupt = newError(DataLoss, "etcdserver: corrupt cluster")
	// ErrDiverged means that the data of this member differ from those of the majority. Other members
	// answer. A write may still be applied.
	ErrDiverged = newError(Unavailable, "coordd: the data of this member differ from those of the majority and are being replaced: use another member")
	// ErrUnreachable means that a proxy could not send the request to any member.
	ErrUnreachable = newError(Unavailable, "coordd: no member of the cluster can be reached")
	// ErrCanceled means that the server has canceled the request.
	ErrCanceled = newError(Canceled, "etcdserver: request canceled")
	// ErrDeadlineExceeded means that the deadline of the request has passed on the server.
	ErrDeadlineExceeded = newError(DeadlineExceeded, "etcdserver: context deadline exceeded")
)
