package apply

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/api/requestpb"
)

// IsClientWrite reports whether an entry may change keys, leases, users or quotas at the request of
// a client. Compactions and the expiry of leases do not count.
func IsClientWrite(e *raftpb.Entry) bool {
	var r requestpb.InternalRaftRequest
	return isDated(e) && !has(e, fieldnum.InternalRaftRequestCompaction) &&
		(r.UnmarshalVTUnsafe(e.GetData()) != nil || r.GetHeader().GetLeaseTerm() == 0)
}
