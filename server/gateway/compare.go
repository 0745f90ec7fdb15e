package gateway

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
)

// checkComparisons refuses a transaction with a condition of which a member would ignore a part. JSON makes that
// mistake easy, because a missing target means VERSION.
func checkComparisons(txn *rpcpb.TxnRequest) error {
	for _, c := range txn.GetCompare() {
		if rpcpb.Compare_CompareResult_name[int32(c.Result)] == "" || rpcpb.Compare_CompareTarget_name[int32(c.Target)] == "" {
			return status.Errorf(codes.InvalidArgument, "a comparison has the target %v and the result %v: "+
				"/openapi.json has their values", c.Target, c.Result)
		}
		if target := targetOfOperand(c); target != c.Target {
			return status.Errorf(codes.InvalidArgument, "a comparison with the target %v would ignore its operand: "+
				"set target to %v", c.Target, target)
		}
	}
	for _, branch := range [][]*rpcpb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		for _, op := range branch {
			if err := checkComparisons(op.GetRequestTxn()); err != nil {
				return err
			}
		}
	}
	return nil
}

// targetOfOperand returns the target that reads the operand of c. Each target reads an empty one.
func targetOfOperand(c *rpcpb.Compare) rpcpb.Compare_CompareTarget {
	switch {
	case c.GetVersion() != 0:
		return rpcpb.Compare_VERSION
	case c.GetCreateRevision() != 0:
		return rpcpb.Compare_CREATE
	case c.GetModRevision() != 0:
		return rpcpb.Compare_MOD
	case len(c.GetValue()) > 0:
		return rpcpb.Compare_VALUE
	case c.GetLease() != 0:
		return rpcpb.Compare_LEASE
	}
	return c.Target
}
