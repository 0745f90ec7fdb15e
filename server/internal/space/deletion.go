package space

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	// tombstoneOverhead is the space of a tombstone besides its key, in bytes.
	tombstoneOverhead = 48
	// keySample is the number of keys from which the length of those in a range is estimated.
	keySample = 1000
	// replacedPatience is how long a deletion waits for the space of a file that a defragmentation has replaced.
	replacedPatience = 5 * time.Second
)

// admitDeletions returns an error if the tombstones of a request would leave no space for the compaction that
// removes them. The member would fail to write them, again after each start.
func (r *Reserve) admitDeletions(ctx context.Context, req any) error {
	if u := r.last.Load(); u.room() > 2*u.inUse { // enough to delete everything
		return nil
	}
	need := r.tombstones(req)
	if need == 0 || r.spare(need) == nil {
		return nil
	}
	select {
	case <-r.data.File().Replaced():
	case <-time.After(replacedPatience):
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.spare(need)
}

// spare returns an error unless the disk can spare need bytes for tombstones.
func (r *Reserve) spare(need int64) error {
	u := r.measure()
	have := u.usable() / 2
	if u.keepsReserve() {
		have = max(have-u.reserve()/4, 0)                    // a series of deletions leaves half of the reserve
		if r.data.CompactedRevision() == r.data.Revision() { // only a deletion can help
			have = max(have, u.usable()/8)
		}
	}
	if need <= have {
		return nil
	}
	return status.Errorf(codes.FailedPrecondition, "coordd: this deletion needs %d MB until the next compaction, but the disk can spare %d MB: "+
		"compact the history and use smaller ranges, or make room on the disk, at least %d MB", vfs.Megabytes(need), have>>20, vfs.Megabytes(2*(need-have)))
}

// tombstones estimates the bytes that the deletions of ranges in a request add to the data file.
func (r *Reserve) tombstones(req any) (size int64) {
	switch req := req.(type) {
	case *rpcpb.TxnRequest:
		if req != nil {
			return max(r.tombstones(req.GetSuccess()), r.tombstones(req.GetFailure()))
		}
	case []*rpcpb.RequestOp:
		for _, op := range req {
			size += r.tombstones(op.GetRequestDeleteRange()) + r.tombstones(op.GetRequestTxn())
		}
	case *rpcpb.DeleteRangeRequest:
		if len(req.GetRangeEnd()) == 0 {
			return 0
		}
		_ = r.data.ReadKeys(func(s *mvcc.Store) error { // the request itself reports data that cannot be read
			var keys, bytes int64
			res, err := s.Range(req.GetKey(), req.GetRangeEnd(), mvcc.RangeOptions{Limit: keySample, KeysOnly: true}, func(row []byte) error {
				var kv kvpb.KeyValue
				err := kv.UnmarshalVT(row)
				keys, bytes = keys+1, bytes+int64(len(kv.GetKey()))
				return err
			})
			size = res.Count * (bytes/max(keys, 1) + tombstoneOverhead)
			return err
		})
	}
	return size
}
