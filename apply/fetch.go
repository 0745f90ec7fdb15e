package apply

import "go.etcd.io/raft/v3/raftpb"

// Fetch has the system read the rows that the transactions in some entries will compare, all at once, if the data file
// is cold. Watchers often need the same rows, as previous pairs. It changes no state.
func (m *Machine) Fetch(entries []*raftpb.Entry) {
	m.KV.Fetch(func(yield func([]byte, int64) bool) {
		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal || m.request.decode(e.GetData()) != nil {
				continue
			}
			for _, c := range m.request.GetTxn().GetCompare() {
				if !yield(c.GetKey(), 0) {
					return
				}
			}
		}
	})
}
