package applyloop

import (
	"errors"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc"
)

// CheckRows returns the error for a client if a write may need a row that is damaged. Its entry would stop the machine.
//
// A member that others can repair need not look before it knows of damage. For the only member, that stop is final.
func (s *State) CheckRows(req *requestpb.InternalRaftRequest) (err error) {
	m := s.machine.Load()
	if m.Backend.Damage() == nil && !m.Alone() {
		return nil
	}
	read := func(key, end []byte, o mvcc.RangeOptions) {
		if err != nil {
			return
		}
		if _, failed := m.KV.Range(key, end, o, func([]byte) error { return nil }); errors.As(failed, new(mvcc.Damage)) {
			err = s.ClientError(failed) // the entry itself reports the other errors
		}
	}
	put := func(r *rpcpb.PutRequest) {
		if r.GetPrevKv() || r.GetIgnoreValue() || r.GetIgnoreLease() {
			read(r.GetKey(), nil, mvcc.RangeOptions{})
		}
	}
	remove := func(r *rpcpb.DeleteRangeRequest) {
		if r.GetPrevKv() {
			read(r.GetKey(), r.GetRangeEnd(), mvcc.RangeOptions{})
		}
	}
	var txn func(r *rpcpb.TxnRequest)
	txn = func(r *rpcpb.TxnRequest) {
		for _, c := range r.GetCompare() {
			if c.GetTarget() == rpcpb.Compare_VALUE {
				// The compare may skip rows by a digest, but a write before it or a restart discards that digest.
				read(c.GetKey(), c.GetRangeEnd(), mvcc.RangeOptions{})
			}
		}
		for _, ops := range [][]*rpcpb.RequestOp{r.GetSuccess(), r.GetFailure()} { // another write may change the branch
			for _, op := range ops {
				put(op.GetRequestPut())
				remove(op.GetRequestDeleteRange())
				if nested := op.GetRequestTxn(); nested != nil {
					txn(nested)
				}
				// A range only fails the response, but then the caller would not learn that the write was applied.
				if get := op.GetRequestRange(); get != nil && m.Backend.Damage() != nil {
					read(get.GetKey(), get.GetRangeEnd(), mvcc.RangeOptions{
						Rev:       get.GetRevision(),
						Limit:     get.GetLimit(),
						CountOnly: get.GetCountOnly(),
						KeysOnly:  get.GetKeysOnly(),
					})
				}
			}
		}
	}
	put(req.GetPut())
	remove(req.GetDeleteRange())
	txn(req.GetTxn())
	return err
}
