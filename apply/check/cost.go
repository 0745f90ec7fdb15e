package check

import "github.com/coordd/coordd/api/rpcpb"

const (
	// LeaseGrantCost is the cost of a lease against the quota, in bytes.
	LeaseGrantCost = 64
	// putOverhead is the cost of a put in addition to its key and value.
	putOverhead = 256
)

// PutCost returns the cost of a put against the quota, in bytes.
func PutCost(r *rpcpb.PutRequest) int64 {
	cost := putOverhead + int64(len(r.GetKey())) + int64(len(r.GetValue()))
	if r.GetTtlSeconds() != 0 {
		cost += LeaseGrantCost
	}
	return cost
}

// TxnCost returns the cost of a transaction against the quota, in bytes. That is the cost of the
// puts in the more expensive branch, with nested transactions. Reads and deletions cost nothing.
func TxnCost(r *rpcpb.TxnRequest) int64 {
	return max(branchCost(r.GetSuccess()), branchCost(r.GetFailure()))
}

func branchCost(ops []*rpcpb.RequestOp) int64 {
	var sum int64
	for _, op := range ops {
		switch {
		case op.GetRequestPut() != nil:
			sum += PutCost(op.GetRequestPut())
		case op.GetRequestTxn() != nil:
			sum += TxnCost(op.GetRequestTxn())
		}
	}
	return sum
}

// ManyPairs reports whether the response to a transaction may contain more than one key-value pair.
// A response with one pair is no larger than the request that wrote the pair.
func ManyPairs(r *rpcpb.TxnRequest) bool { return txnPairs(r) > 1 }

// txnPairs returns the number of pairs in the response of the larger branch. An interval of keys
// counts as two.
func txnPairs(r *rpcpb.TxnRequest) int {
	return max(branchPairs(r.GetSuccess()), branchPairs(r.GetFailure()))
}

func branchPairs(ops []*rpcpb.RequestOp) (n int) {
	for _, op := range ops {
		var end []byte
		switch {
		case op.GetRequestTxn() != nil:
			n += txnPairs(op.GetRequestTxn())
			continue
		case op.GetRequestRange() != nil && !op.GetRequestRange().GetCountOnly():
			end = op.GetRequestRange().GetRangeEnd()
		case op.GetRequestDeleteRange().GetPrevKv():
			end = op.GetRequestDeleteRange().GetRangeEnd()
		case op.GetRequestPut().GetPrevKv():
		default:
			continue
		}
		n++
		if len(end) > 0 {
			n++
		}
	}
	return n
}
