package apply_test

import (
	"bytes"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
)

// The outcome of each rejected write has the bytes that release 1d9e69f stores, whatever the text of its error is now.
// Do not change the texts here: members of that release would drop other slots.
func TestStoredRejections(t *testing.T) {
	key := []byte("missing")
	putReq := func(r *rpcpb.PutRequest) *requestpb.InternalRaftRequest {
		return &requestpb.InternalRaftRequest{Put: r}
	}
	read := func(r *rpcpb.RangeRequest) *requestpb.InternalRaftRequest {
		return &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: r}}}}}
	}
	deep := new(rpcpb.TxnRequest)
	for range 1001 {
		deep = &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: deep}}}}
	}
	r := remembering(t)
	r.do(put("k", "1", 0))
	r.do(put("k", "2", 0))
	r.do(&requestpb.InternalRaftRequest{Compaction: &rpcpb.CompactionRequest{Revision: 3}})
	for i, c := range []struct {
		req    *requestpb.InternalRaftRequest
		err    *errs.Error
		stored string
	}{
		{put("", "v", 0), errs.ErrEmptyKey, "etcdserver: key is not provided"},
		{putReq(&rpcpb.PutRequest{Key: key, IgnoreValue: true}), errs.ErrKeyNotFound, "etcdserver: key not found"},
		{putReq(&rpcpb.PutRequest{Key: key, Value: key, IgnoreValue: true}), errs.ErrValueProvided, "etcdserver: value is provided"},
		{putReq(&rpcpb.PutRequest{Key: key, Lease: 1, IgnoreLease: true}), errs.ErrLeaseProvided, "etcdserver: lease is provided"},
		{&requestpb.InternalRaftRequest{Txn: deep}, errs.ErrTooManyOps, "etcdserver: too many operations in txn request"},
		{read(&rpcpb.RangeRequest{Key: key, SortOrder: 9}), errs.ErrInvalidSortOption, "etcdserver: invalid sort option"},
		{read(&rpcpb.RangeRequest{Key: key, Revision: 2}), errs.ErrCompacted, "etcdserver: mvcc: required revision has been compacted"},
		{read(&rpcpb.RangeRequest{Key: key, Revision: 9}), errs.ErrFutureRev, "etcdserver: mvcc: required revision is a future revision"},
		{put("k", "v", 1), errs.ErrLeaseNotFound, "etcdserver: requested lease not found"},
	} {
		func() {
			original := *c.err
			defer func() { *c.err = original }()
			*c.err = *errs.ErrNoSpace // rewords the error
			req := withID(c.req, uint64(i), 1, 1)
			r.wantError(req, c.err)
			must.OK(t, r.m.Commit(true))
			r.crash()
			r.wantError(req, c.err)
		}()
		want, found := append([]byte{byte(1 + len(c.stored)), 1}, c.stored...), false
		must.OK(t, r.m.Backend.ForEach(backend.BucketOutcomes, func(_, row []byte) error {
			found = found || bytes.HasSuffix(row, want)
			return nil
		}))
		if !found {
			t.Errorf("no row ends with %q", want)
		}
	}
}
