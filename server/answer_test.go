package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/pkg/budget"
)

// A write whose response is too large is refused before it is proposed. If the response becomes too
// large after that, the error says that the write was applied.
func TestWriteWithLargeAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		for i := range 8 {
			put(t, n, fmt.Sprint("k", i), string(make([]byte, 50_000)))
		}
		all := &rpcpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
		txn := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{
			{Request: &rpcpb.RequestOp_RequestPut{RequestPut: putRequest("x", "v")}},
			{Request: &rpcpb.RequestOp_RequestRange{RequestRange: all}},
		}}
		limited := func(bytes int64) context.Context {
			return budget.NewContext(within(t, testWait), budget.New(budget.Config{Call: bytes, All: 2 * bytes}).Open())
		}
		before := n.Revision()
		if _, err := n.Txn(limited(600_000), txn); !errors.Is(err, budget.ErrTooLarge) {
			t.Errorf("a transaction: %v", err)
		}
		r := &rpcpb.DeleteRangeRequest{Key: all.Key, RangeEnd: all.RangeEnd, PrevKv: true}
		if _, err := n.DeleteRange(limited(600_000), r); !errors.Is(err, budget.ErrTooLarge) {
			t.Errorf("a deletion: %v", err)
		}
		if now := n.Revision(); now != before {
			t.Errorf("refused writes were applied: revision %d, was %d", now, before)
		}

		free := holdApplyLoop(t, n)
		result := make(chan error, 2)
		propose := func(f func() error) { // returns when the proposal is committed
			commit := n.raft.Status().Commit
			go func() { result <- f() }()
			testbed.Until(t, "the commit", func() bool { return n.raft.Status().Commit != commit })
		}
		propose(func() error {
			_, err := n.Put(t.Context(), putRequest("k-more", string(make([]byte, 400_000))))
			return err
		})
		propose(func() error { _, err := n.Txn(limited(1_000_000), txn); return err })
		free()
		if err := errors.Join(<-result, <-result); !errors.Is(err, errs.ErrAppliedResponseTooLarge) {
			t.Errorf("the answer grew after the transaction was proposed: %v", err)
		}
		if now := n.Revision(); now != before+2 {
			t.Errorf("revision %d, want %d", now, before+2)
		}
	})
}
