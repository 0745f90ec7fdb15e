package rpc

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/server/health"
)

// refusalIn returns an error if the member answers no call of m in its state. It needs no caller, since such a member
// may be unable to verify credentials.
func refusalIn(s health.State, m *method) error {
	if why := s.Refuses(m.Class); why != "" {
		return errs.Refusal(why)
	}
	return nil
}

// shortestStay is the age from which a member that is left out dismisses a connection. A client
// without another member would otherwise connect anew for each attempt.
const shortestStay = time.Second

// answer returns the status for the error of a call. If the member has refused the call, answer also sends the
// client elsewhere.
func (g *gate) answer(ctx context.Context, m *method, err error) error {
	if !m.stream && errors.Is(err, errs.ErrNoLeader) && g.node.Health().Removed {
		err = errs.Refusal("it was removed from its cluster: use another member")
	}
	if err == nil || !errs.IsRefusal(err) {
		return m.status(err)
	}
	s := g.node.Health()
	if s.Absent() != "" {
		dismiss(ctx, 0)
	} else if s.Contact == health.LeftOut {
		dismiss(ctx, shortestStay)
	}
	refusal := status.Convert(grpcerr.ToStatus(err))
	_, away := errors.AsType[sentAway](err)
	if (mayWrite(m) && (away || s.Elsewhere()) || away && m.LogsIn) && fromEtcdClient(ctx) {
		if repeat, err := status.New(codes.Unavailable, errs.NotSent).WithDetails(refusal.Proto()); err == nil {
			return repeat.Err()
		}
	}
	return refusal.Err()
}

// mayWrite reports whether a client may have a reason not to repeat a call of m.
func mayWrite(m *method) bool {
	return !m.stream && !m.Recheck && !m.Range && !m.LogsIn
}

// fromEtcdClient reports whether the caller is etcd's Go client. Package client sends a version, too, but it names its
// codec in the content type.
func fromEtcdClient(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, protocol.APIVersion)) > 0 &&
		slices.Contains(metadata.ValueFromIncomingContext(ctx, "content-type"), "application/grpc")
}
