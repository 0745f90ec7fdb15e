package rpc

import (
	"cmp"
	"context"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
)

// quotaKeeper has optional methods of a [Node]. Without them, the service Quotas is not implemented.
type quotaKeeper interface {
	SetQuota(ctx context.Context, r *coorddpb.SetQuotaRequest) (*coorddpb.SetQuotaResponse, error)
	DeleteQuota(ctx context.Context, r *coorddpb.DeleteQuotaRequest) (*coorddpb.DeleteQuotaResponse, error)
	ListQuotas(ctx context.Context, serializable bool) ([]*coorddpb.Quota, error)
	ReadableQuotas(ctx context.Context) []*coorddpb.Quota
}

// describedQuotas is the largest number of quotas in a description.
const describedQuotas = 200

// fullest returns the quotas for a description.
func fullest(quotas []*coorddpb.Quota) []*coorddpb.Quota {
	slices.SortStableFunc(quotas, func(a, b *coorddpb.Quota) int { return cmp.Compare(b.Fullness(), a.Fullness()) })
	return quotas[:min(len(quotas), describedQuotas)]
}

// quotasService is the service Quotas, which the v3 API does not have.
type quotasService struct {
	services.UnimplementedQuotasServer
	node   Node
	keeper quotaKeeper
}

func newQuotasService(n Node) services.QuotasServer {
	keeper, ok := n.(quotaKeeper)
	if !ok {
		return services.UnimplementedQuotasServer{}
	}
	return quotasService{node: n, keeper: keeper}
}

// Set creates a quota, or changes its limits.
func (s quotasService) Set(ctx context.Context, r *coorddpb.SetQuotaRequest) (*coorddpb.SetQuotaResponse, error) {
	resp, err := s.keeper.SetQuota(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Header = complete(s.node, resp.Header)
	return resp, nil
}

// Delete removes a quota.
func (s quotasService) Delete(ctx context.Context, r *coorddpb.DeleteQuotaRequest) (*coorddpb.DeleteQuotaResponse, error) {
	resp, err := s.keeper.DeleteQuota(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Header = complete(s.node, resp.Header)
	return resp, nil
}

// List returns the quotas whose keys the caller may read.
func (s quotasService) List(ctx context.Context, r *coorddpb.ListQuotasRequest) (*coorddpb.ListQuotasResponse, error) {
	quotas, err := s.keeper.ListQuotas(ctx, r.GetSerializable())
	if err != nil {
		return nil, err
	}
	return &coorddpb.ListQuotasResponse{Header: complete(s.node, nil), Quotas: quotas}, nil
}
