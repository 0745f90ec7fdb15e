package apply_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/watch"
)

// update returns the transaction with which Kubernetes changes an object that has a revision.
func update(key string, value []byte, revision int64) *requestpb.InternalRaftRequest {
	k := []byte(key)
	return &requestpb.InternalRaftRequest{Header: &requestpb.RequestHeader{ID: 1, Proposer: 1}, Txn: &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{
			{Key: k, Target: rpcpb.Compare_MOD, TargetUnion: &rpcpb.Compare_ModRevision{ModRevision: revision}},
		},
		Success: []*rpcpb.RequestOp{
			{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: k, Value: value}}},
		},
		Failure: []*rpcpb.RequestOp{
			{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Key: k}}},
		},
	}}
}

// BenchmarkKubernetesWrite does what the apply loop of a member does for an update by another member,
// with one watcher that wants previous pairs. It includes the encoding of the entry.
func BenchmarkKubernetesWrite(b *testing.B) {
	for _, size := range []int{500, 10_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			m, err := apply.Open(filepath.Join(b.TempDir(), "db"), apply.Options{Backend: backend.Options{NoSync: true}})
			must.OK(b, err)
			defer m.Close()
			hub := watch.New(m.KV, watch.Options{})
			defer hub.Close()
			stream := hub.Open(watch.StreamOptions{})
			defer stream.Close()
			_, err = stream.Create(watch.CreateOptions{Key: []byte("/"), End: []byte("0"), PrevKV: true})
			must.OK(b, err)
			value, revisions := make([]byte, size), make([]int64, 5000)
			b.ReportAllocs()
			for index := uint64(1); b.Loop(); index++ {
				i := rand.IntN(len(revisions))
				request := update(fmt.Sprintf("/registry/pods/default/pod-%08d", i), value, revisions[i])
				_, res := m.Apply(entryOf(b, index, 1, request), nil)
				if revisions[i] = res.Events[0].Rev.Main; index%32 == 0 {
					hub.Publish(m.Publish())
					must.OK(b, m.CommitIfDue())
					_, err := stream.Next(b.Context())
					must.OK(b, err)
				}
			}
		})
	}
}
