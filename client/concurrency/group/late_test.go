package group_test

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// recorder is a connection that records the transactions that write claims.
type recorder struct {
	grpc.ClientConnInterface
	w    *world
	sent []*rpcpb.TxnRequest // guarded by w.mu
}

func (r *recorder) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if txn, ok := args.(*rpcpb.TxnRequest); ok && txn.Success[0].GetRequestTxn() != nil {
		r.w.locked(func() { r.sent = append(r.sent, &rpcpb.TxnRequest{Compare: txn.Compare, Success: txn.Success}) })
	}
	return r.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// The requests of an instance arrive again when others have its shards, or shards of another count.
func TestLateRequestsChangeNothing(t *testing.T) {
	for _, count := range []int{15, 16, 160} {
		virtual(t, func(t *testing.T, w *world) {
			conn := &recorder{ClientConnInterface: w.Node(0).Conn(), w: w}
			first := w.serve(w.over(conn), 16, idle)
			w.settle(16, first)
			all := []*process{w.serve(w.c, count, idle), w.serve(w.c, count, idle)}
			if count == 16 {
				all = append(all, first)
			}
			w.settle(count, all...)
			var sent []*rpcpb.TxnRequest
			w.locked(func() { sent = conn.sent })
			before := w.revision()
			for _, txn := range sent {
				w.ok(services.NewKVClient(w.Node(0).Conn()).Txn(t.Context(), txn))
			}
			if writes := w.revision() - before; len(sent) < 2 || writes != 0 {
				t.Errorf("with %d shards, %d late requests have caused %d writes", count, len(sent), writes)
			}
		})
	}
}
