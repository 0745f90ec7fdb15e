package locklist

import (
	"context"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestJobSearchFitsTheLimitOfResponses(t *testing.T) {
	for _, fitting := range []int64{0, 1, 500} {
		s := JobSearch{Range: func(_ context.Context, r *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
			if r.Limit == 0 || r.Limit > fitting {
				return nil, errs.ErrResponseTooLarge
			}
			return &rpcpb.RangeResponse{}, nil
		}}
		if err := s.Search(t.Context(), []byte("a"), []byte("b")); (err == nil) != (fitting > 0) {
			t.Errorf("%d keys fit into a response: %v", fitting, err)
		}
	}
}
