package rpc

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/budget"
	"github.com/coordd/coordd/server/lock"
)

// ElectionService is the Election service of the API. Package lock implements it. Any goroutine may
// call its methods, also without gRPC. Errors have the same codes as those of [LockService].
type ElectionService struct {
	services.UnimplementedElectionServer
	locks   *lock.Service
	id      Identity
	answers *budget.Budget // memory for proclaimed values
}

// NewElection returns the service.
func NewElection(locks *lock.Service, id Identity) *ElectionService {
	return &ElectionService{locks: locks, id: id}
}

// electionDesc returns the description of service Election. Its handlers bound the memory of responses.
func electionDesc() *grpc.ServiceDesc {
	d := services.Election_ServiceDesc
	d.Methods = slices.Clone(d.Methods)
	for i := range d.Methods {
		if m := &d.Methods[i]; m.MethodName == "Leader" {
			m.Handler = handler(services.Election_Leader_FullMethodName,
				func(s *ElectionService, ctx context.Context, r *electionpb.LeaderRequest) (any, error) {
					return bounded(ctx, s.answers, r, true, measured(s.Leader))
				})
		}
	}
	return &d
}

// Campaign waits until the caller is the leader.
func (s *ElectionService) Campaign(
	ctx context.Context,
	r *electionpb.CampaignRequest,
) (*electionpb.CampaignResponse, error) {
	conn, err := connectionOf(ctx, r.GetLease() == 0)
	if err != nil {
		return nil, err
	}
	resp, err := s.locks.Campaign(ctx, conn, r)
	if err != nil {
		return nil, lockError(err)
	}
	resp.Header = complete(s.id, resp.Header)
	return resp, nil
}

// Proclaim changes the value that the leader has proclaimed.
func (s *ElectionService) Proclaim(
	ctx context.Context,
	r *electionpb.ProclaimRequest,
) (*electionpb.ProclaimResponse, error) {
	resp, err := s.locks.Proclaim(ctx, r)
	if err != nil {
		return nil, lockError(err)
	}
	resp.Header = complete(s.id, resp.Header)
	return resp, nil
}

// Leader returns the current leader.
func (s *ElectionService) Leader(ctx context.Context, r *electionpb.LeaderRequest) (*electionpb.LeaderResponse, error) {
	resp, err := s.locks.Leader(ctx, r)
	if err != nil {
		return nil, lockError(err)
	}
	resp.Header = complete(s.id, resp.Header)
	return resp, nil
}

// Observe sends each new leader and each proclaimed value. It sends nothing while there is no
// leader.
func (s *ElectionService) Observe(r *electionpb.LeaderRequest, stream services.Election_ObserveServer) error {
	err := s.locks.Observe(stream.Context(), r.GetName(), func(n lock.LeaderChange) error {
		if n.Leader == nil {
			return nil
		}
		resp := &electionpb.LeaderResponse{Header: headerAt(s.id, n.Revision), Kv: n.Leader}
		if s.answers != nil && overHTTP(stream.Context()) {
			return deliver(stream, s.answers, resp)
		}
		return stream.Send(resp)
	})
	return lockError(err)
}

// Resign gives up the leadership.
func (s *ElectionService) Resign(ctx context.Context, r *electionpb.ResignRequest) (*electionpb.ResignResponse, error) {
	resp, err := s.locks.Resign(ctx, r)
	if err != nil {
		return nil, lockError(err)
	}
	resp.Header = complete(s.id, resp.Header)
	return resp, nil
}
