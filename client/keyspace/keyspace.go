// Package keyspace finds out which keys a client sees: those of which cluster, and under which names.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// The full name of a key is the one that members store. Snapshots, archives, roles and quotas have full names. A client
// in a namespace uses them without a prefix. The namespace may be set in the client, in proxies, or in both.
//
// # How a namespace becomes known
//
// A member sends its origin in the gRPC header of a response to AuthStatus. A proxy passes that on, and each namespace
// adds its prefix. The proxy of etcd drops the header. So if the origin arrives, all
// prefixes have arrived. If it does not, [Of] looks for other evidence that no namespace is hidden.
//
// The package writes nothing, and has no goroutines and no locks.
package keyspace

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/protocol/errcode"
)

// ErrUnknown is the reason for refusing an operation that needs full names.
var ErrUnknown = errors.New("a proxy does not report its namespace: " +
	"connect to a member and use the full names of the keys, or use coordd's gRPC proxy")

// View describes the keys that a client sees.
type View struct {
	// Origin distinguishes clusters with the same id. It is empty if it is not known.
	Origin string
	// Namespace is the prefix that turns the client's names into full names.
	Namespace string
	// Known is false if a proxy may add a further prefix before Namespace.
	Known bool
}

// FromHeader returns the view that the gRPC header of a response to AuthStatus announces.
func FromHeader(header metadata.MD) View {
	origin := strings.Join(header.Get(headers.Origin), "")
	return View{Origin: origin, Namespace: strings.Join(header.Get(headers.Namespace), ""), Known: origin != ""}
}

// Announced returns what one call reveals about the view of a client.
func Announced(ctx context.Context, c *client.Client) (View, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, protocol.RequireLeader, "true")
	var header metadata.MD
	_, err := services.NewAuthClient(c.Conn()).AuthStatus(ctx, new(rpcpb.AuthStatusRequest), grpc.Header(&header))
	// etcd may require a user for this call.
	if !served(err) && status.Code(err) != codes.Unimplemented {
		return View{}, grpcerr.FromStatus(err)
	}
	return FromHeader(header), nil
}

// Of returns the view of a client. It needs no permissions.
func Of(ctx context.Context, c *client.Client) (View, error) {
	view, err := Announced(ctx, c)
	if err != nil || view.Known {
		return view, err
	}
	if view.Namespace == "" {
		// Neither a namespace nor the proxy of etcd lets this call reach a member.
		_, err := services.NewQuotasClient(c.Conn()).List(ctx, &coorddpb.ListQuotasRequest{Serializable: true})
		view.Known = served(err)
		if view.Known || errcode.Is(err, advice.NotInNamespace) {
			return view, nil
		}
	}
	// The proxy of etcd can be set up to list the real members. Unlike them, it has no health service.
	_, err = healthpb.NewHealthClient(c.Conn()).Check(ctx, new(healthpb.HealthCheckRequest))
	if status.Code(err) == codes.Unimplemented {
		return view, nil
	}
	list, err := c.MemberList(ctx)
	if err != nil {
		return View{}, err
	}
	view.Known = ListsMembers(list)
	return view, nil
}

// ListsMembers reports whether a list has the members of a cluster. A proxy lists itself instead, without an id.
func ListsMembers(list *rpcpb.MemberListResponse) bool {
	return slices.ContainsFunc(list.Members, func(m *rpcpb.Member) bool { return m.ID != 0 })
}

// served reports whether a member has answered a call without credentials, or has refused it.
func served(err error) bool {
	switch status.Code(err) {
	case codes.OK, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied, codes.FailedPrecondition:
		return true
	}
	return false
}
