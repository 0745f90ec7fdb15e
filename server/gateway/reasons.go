package gateway

import (
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/protocol/errtext"
)

// reasons has the field "reason" for the errors that a correct program must expect. Programs compare these
// names, so they never change. docs/http.md lists them.
var reasons = map[*errs.Error]string{
	errs.ErrLeaseNotFound:     "lease_not_found",
	errs.ErrLeaseExist:        "lease_exists",
	errs.ErrTooManyLeases:     "too_many_leases",
	errs.ErrSessionExpired:    "session_expired",
	errs.ErrElectionNoLeader:  "election_no_leader",
	errs.ErrElectionNotLeader: "election_not_leader",
	errs.ErrMixedLimits:       "lock_mixed_limits",
	errs.ErrOtherMode:         "lock_other_mode",
	errs.ErrLockDelay:         "lock_other_delay",
	errs.ErrLockCondition:     "lock_condition",
	errs.ErrCompacted:         "compacted",
	errs.ErrTimeTooEarly:      "compacted",
	errs.ErrFutureRev:         "future_revision",
	errs.ErrNoSpace:           "no_space",
	errs.ErrPrefixQuota:       "prefix_quota",
}

// reasonOf returns the reason for an error, or "" if it has none.
func reasonOf(s *status.Status) string {
	e, _ := errtext.Classify(s.Message())
	return reasons[e]
}

// httpStatus returns the HTTP status for an error. Some errors have the gRPC code Unknown only because etcd's
// clients expect it, among them all those of locks and elections. Their status is that of their kind.
func httpStatus(s *status.Status) int {
	code := s.Code()
	switch e, known := errs.FromText(s.Message()); {
	case code != codes.Unknown:
	case e == errs.ErrNoPasswordUser, e == errs.ErrPasswordTooLong:
		return http.StatusBadRequest
	case known:
		code = codes.Code(e.Kind())
	case errtext.IsRefusal(s.Message()):
		code = codes.Unavailable
	}
	return runtime.HTTPStatusFromCode(code)
}
