package apply_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// A count is cheap when the write runs, but visits all newer keys when the write is repeated.
func TestSearchForRepeatedWriteIsBounded(t *testing.T) {
	count := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{
		RequestRange: &rpcpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true},
	}}
	for counts, want := range map[int]error{1002: nil, 1003: errs.ErrResponseGone} {
		r := remembering(t)
		req := withKey(&requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: slices.Repeat([]*rpcpb.RequestOp{count}, counts)}}, "a", "")
		r.do(req)
		for i := range 1000 {
			r.do(put(fmt.Sprint("k", i), "", 0))
		}
		r.m.Publish()
		r.wantError(req, want)
	}
}
