// Package testwrites draws random requests that change keys or leases, for tests of the space that they take.
package testwrites

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/check"
)

const keys, leases = 24, 3

// Draw returns a well-formed put, deletion, transaction, grant or revoke. Its values have at most maxValue bytes.
func Draw(rng *rand.Rand, maxValue int) *requestpb.InternalRaftRequest {
	s := source{rng, maxValue}
	switch x := s.IntN(20); {
	case x == 0:
		return &requestpb.InternalRaftRequest{LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: s.lease()}}
	case x == 1:
		return &requestpb.InternalRaftRequest{DeleteRange: s.deletion()}
	case x < 5:
		return &requestpb.InternalRaftRequest{LeaseGrant: &rpcpb.LeaseGrantRequest{
			ID:   s.lease(),
			TTL:  3600,
			Name: strings.Repeat("n", s.IntN(60)),
		}}
	case x < 13:
		return &requestpb.InternalRaftRequest{Put: s.put()}
	}
	for {
		if r := s.txn(2); check.Txn(r, 128) == nil {
			return &requestpb.InternalRaftRequest{Txn: r}
		}
	}
}

type source struct {
	*rand.Rand
	maxValue int
}

func (s source) lease() int64 { return 1 + s.Int64N(leases) }

func (s source) key() []byte {
	i := s.IntN(keys)
	return fmt.Appendf(nil, "%02d%s", i, strings.Repeat("k", i%3*2000))
}

func (s source) put() *rpcpb.PutRequest {
	r := &rpcpb.PutRequest{Key: s.key(), IgnoreValue: s.IntN(3) == 0}
	if !r.IgnoreValue {
		r.Value = make([]byte, s.IntN(s.maxValue+1))
	}
	switch s.IntN(6) {
	case 0:
		r.Lease = s.lease()
	case 1:
		r.IgnoreLease = true
	case 2:
		r.TtlSeconds = 3600
	}
	return r
}

func (s source) deletion() *rpcpb.DeleteRangeRequest {
	r := &rpcpb.DeleteRangeRequest{Key: s.key()}
	if s.IntN(2) == 0 {
		r.RangeEnd = s.key()
	}
	return r
}

func (s source) txn(depth int) *rpcpb.TxnRequest {
	return &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{Key: s.key()}},
		Success: s.ops(depth),
		Failure: s.ops(depth),
	}
}

func (s source) ops(depth int) (ops []*rpcpb.RequestOp) {
	for range s.IntN(4) {
		op := new(rpcpb.RequestOp)
		switch x := s.IntN(8); {
		case x == 0:
			op.Request = &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: s.deletion()}
		case x < 3 && depth > 0:
			op.Request = &rpcpb.RequestOp_RequestTxn{RequestTxn: s.txn(depth - 1)}
		default:
			op.Request = &rpcpb.RequestOp_RequestPut{RequestPut: s.put()}
		}
		ops = append(ops, op)
	}
	return ops
}
