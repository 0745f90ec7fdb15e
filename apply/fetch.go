package apply

import "go.etcd.io/raft/v3/raftpb"

// Fetch has the system read the rows that the transactions in some entries will compare, all at once. Watchers often
// need the same rows, as previous pairs. It changes no state.
func (m *Machine) Fetch(entries []*raftpb.Entry) {
	var keys [][]byte
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || m.request.decode(e.GetData()) != nil {
			continue
		}
		for _, c := range m.request.GetTxn().GetCompare() {
			keys = append(keys, c.GetKey())
		}
	}
	m.KV.Fetch(keys)
}
