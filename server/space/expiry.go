package space

import (
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// expiryTombstones is [Reserve.tombstones] for the end of leases. The result for one lease is that
// of a revoke. The pages of the others count, too, so that a nearly full disk takes small batches.
func (r *Reserve) expiryTombstones(req *requestpb.LeaseExpiryRequest) int64 {
	var size int64
	for _, id := range req.GetIds() {
		size += r.tombstones(&rpcpb.LeaseRevokeRequest{ID: id})
	}
	table, others := r.data.Leases(), int64(max(len(req.GetIds())-1, 0))
	granted := max(int64(table.Len())-table.Implicit(), 0)
	return size + min(others*leasePage, granted*leasePage+r.endedPages(others))
}
