package rpc

import (
	"cmp"
	"context"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
)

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
	node *fullNode
}

func newQuotasService(n *fullNode) services.QuotasServer {
	if n.Quotas == nil {
		return services.UnimplementedQuotasServer{}
	}
	return quotasService{node: n}
}

// Set creates a quota, or changes its limits.
func (s quotasService) Set(ctx context.Context, r *coorddpb.SetQuotaRequest) (*coorddpb.SetQuotaResponse, error) {
	resp, err := s.node.Quotas.SetQuota(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Header = complete(s.node, resp.Header)
	return resp, nil
}

// Delete removes a quota.
func (s quotasService) Delete(
	ctx context.Context,
	r *coorddpb.DeleteQuotaRequest,
) (*coorddpb.DeleteQuotaResponse, error) {
	resp, err := s.node.Quotas.DeleteQuota(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Header = complete(s.node, resp.Header)
	return resp, nil
}

// List returns the quotas whose keys the caller may read.
func (s quotasService) List(ctx context.Context, r *coorddpb.ListQuotasRequest) (*coorddpb.ListQuotasResponse, error) {
	quotas, err := s.node.Quotas.ListQuotas(ctx, r.GetSerializable())
	if err != nil {
		return nil, err
	}
	return &coorddpb.ListQuotasResponse{Header: complete(s.node, nil), Quotas: quotas}, nil
}
