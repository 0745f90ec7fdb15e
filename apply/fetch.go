package apply

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/mvcc"
)

// Fetch has the system read the rows that the compares and the plain puts in some entries will need, all at once, if
// the data file is cold. It changes no state.
func (m *Machine) Fetch(entries []*raftpb.Entry) {
	m.KV.Fetch(func(yield func([]byte, mvcc.RangeOptions) bool) {
		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal || m.request.decode(e.GetData()) != nil {
				continue
			}
			p := m.request.GetPut()
			if (p.GetPrevKv() || p.GetIgnoreValue() || p.GetIgnoreLease()) && !yield(p.GetKey(), mvcc.RangeOptions{}) {
				return
			}
			for _, c := range m.request.GetTxn().GetCompare() {
				if !yield(c.GetKey(), compareOptions(c)) {
					return
				}
			}
		}
	})
}
