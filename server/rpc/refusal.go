package rpc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/server/internal/health"
)

// classOf returns the class of a method, which decides in which states a member answers it.
func classOf(name string) health.Call {
	of := func(service grpc.ServiceDesc) bool { return strings.HasPrefix(name, "/"+service.ServiceName+"/") }
	switch {
	case name == services.Maintenance_Status_FullMethodName, name == services.Diagnostics_Describe_FullMethodName, strings.HasPrefix(name, "/grpc."), // health, reflection
		name == services.Calls_Begin_FullMethodName:
		return health.Inquiry
	case name == services.Auth_Authenticate_FullMethodName, of(services.Maintenance_ServiceDesc), of(services.Cluster_ServiceDesc),
		name == services.Diagnostics_Activity_FullMethodName:
		return health.Operation
	}
	return health.Data
}

// refusalIn returns an error if the member answers no call of m in its state. It needs no caller, since such a member
// may be unable to verify credentials.
func refusalIn(s health.State, m *method) error {
	if why := s.Refuses(m.class); why != "" {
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
	if err == nil || !errs.IsRefusal(err) {
		return grpcerr.ForCaller(ctx, m.status(err))
	}
	s := g.health()
	if s.Absent() != "" {
		dismiss(ctx, 0)
	} else if s.Contact == health.LeftOut {
		dismiss(ctx, shortestStay)
	}
	refusal := status.Convert(grpcerr.ToStatus(err))
	away := errors.As(err, new(sentAway))
	if (mayWrite(m) && (away || s.Elsewhere()) || away && m.logsIn()) && fromEtcdClient(ctx) {
		if repeat, err := status.New(codes.Unavailable, errs.NotSent).WithDetails(refusal.Proto()); err == nil {
			return repeat.Err()
		}
	}
	return refusal.Err()
}

// mayWrite reports whether a client may have a reason not to repeat a call of m.
func mayWrite(m *method) bool {
	return !m.stream && !m.read && m.name != services.KV_Range_FullMethodName && !m.logsIn()
}

// fromEtcdClient reports whether the caller is etcd's Go client. Package client sends a version, too, but it names its
// codec in the content type.
func fromEtcdClient(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, metaVersion)) > 0 &&
		slices.Contains(metadata.ValueFromIncomingContext(ctx, "content-type"), "application/grpc")
}
