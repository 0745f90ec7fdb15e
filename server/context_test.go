package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/rpcpb"
)

// leavingContext is the context of a caller that leaves after a number of calls of Err.
type leavingContext struct {
	context.Context
	looks atomic.Int64 // left
}

func (c *leavingContext) Err() error {
	if c.looks.Add(-1) < 0 {
		return context.Canceled
	}
	return nil
}

// Every loop over rows ends soon after its caller has left, even if the rows are not part of the
// response.
func TestReadsEndWithTheirCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		const keys = 3000
		for i := 0; i < keys; i += 100 {
			r := &rpcpb.TxnRequest{}
			for j := range 100 {
				op := &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: fmt.Appendf(nil, "k%04d", i+j), Value: []byte("v")}}
				r.Success = append(r.Success, &rpcpb.RequestOp{Request: op})
			}
			if _, err := n.Txn(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		all := func(r *rpcpb.RangeRequest) *rpcpb.RangeRequest {
			r.Key, r.RangeEnd, r.Serializable = []byte("k"), []byte("l"), true
			return r
		}
		ranges := map[string]*rpcpb.RangeRequest{
			"all":              all(&rpcpb.RangeRequest{}),
			"nothing passes":   all(&rpcpb.RangeRequest{MinModRevision: 1 << 40}),
			"sorted":           all(&rpcpb.RangeRequest{SortOrder: rpcpb.RangeRequest_DESCEND}),
			"the last ones":    all(&rpcpb.RangeRequest{SortOrder: rpcpb.RangeRequest_DESCEND, Limit: keys - 1}),
			"lowest version":   all(&rpcpb.RangeRequest{SortOrder: rpcpb.RangeRequest_ASCEND, SortTarget: rpcpb.RangeRequest_VERSION, Limit: 1}),
			"sorted by values": all(&rpcpb.RangeRequest{SortTarget: rpcpb.RangeRequest_VALUE}),
			"the past":         all(&rpcpb.RangeRequest{Revision: n.Revision() - 1}),
		}
		reads := map[string]func(ctx context.Context) error{
			"Hash":   func(ctx context.Context) error { _, _, err := n.Hash(ctx); return err },
			"HashKV": func(ctx context.Context) error { _, err := n.HashKV(ctx, 0); return err },
			"Txn, compare": func(ctx context.Context) error {
				_, err := n.Txn(ctx, &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{
					Key: []byte("k"), RangeEnd: []byte("l"), Target: rpcpb.Compare_VERSION, Result: rpcpb.Compare_GREATER,
				}}})
				return err
			},
		}
		for name, r := range ranges {
			reads["Range, "+name] = func(ctx context.Context) error {
				_, err := n.Range(ctx, r, func([]byte) error { return nil })
				return err
			}
			reads["Txn, "+name] = func(ctx context.Context) error {
				op := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: r}}
				_, err := n.Txn(ctx, &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{op}})
				return err
			}
		}
		for name, read := range reads {
			if err := read(t.Context()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			ctx := &leavingContext{Context: t.Context()}
			ctx.looks.Store(5) // fewer than in a whole read
			if err := read(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("%s, whose caller has gone: %v", name, err)
			}
		}
	})
}
