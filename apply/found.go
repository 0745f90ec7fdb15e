package apply

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// maxInherited is the largest revision from which a successor can continue. It leaves room for many
// more successors.
const maxInherited = 1 << 61

// Found turns a machine at position 0 into the first state of a new cluster with the given members.
// (index, term) is the position that the log of the cluster begins after. Found returns when the
// state is durable. Each founder must pass the same arguments, so that they agree from the start.
//
// The machine is empty, or has the data of another cluster. If successor is set, the new cluster
// takes the place of that one, see [member.Set.Successor]. Otherwise its revisions continue without
// a gap. Then no client of the other cluster may use it, if the other cluster has written anything
// after this data.
//
// Keys, leases, users, roles, quotas and idempotency keys remain. Alarms about a lack of space or different data end,
// since their members are not part of the new cluster.
func (m *Machine) Found(index, term uint64, members []member.Member, successor bool) error {
	if rev := m.KV.Revision(); rev > maxInherited {
		return fmt.Errorf("apply: revision %d is too large for a new cluster; the largest possible one is %d",
			rev, int64(maxInherited))
	}
	level := m.Members.Level()
	m.Members.Replace(members, successor)
	if successor || level >= member.WriteOutcomesLevel {
		m.Members.SetLevel(level) // it selects the Clock, and idempotency keys need it
	}
	m.tables.restore()
	m.pos = backend.Position{Index: index, Term: term, ConfState: m.confState()}
	m.Backend.EndWindow(index) // so the first window is complete
	m.KV.Publish()
	return m.Commit(true)
}

// AdoptFromEtcd prepares the data of a member of etcd for coordd. If etcd was restored from a snapshot of coordd, it
// has kept the state that only coordd knows, without maintaining it. AdoptFromEtcd removes the parts that may be wrong
// now.
func (m *Machine) AdoptFromEtcd() { m.tables.fromEtcd() }

// setVersion sets the version of the cluster. If the cluster takes the place of another one, or
// continues without members that it has lost, setVersion also raises the revision, and makes all
// earlier revisions unreadable. So no revision has two meanings, and clients that have seen more than
// there is now learn that they must read again.
//
// Both kinds of clusters also get a new origin, and so does any other cluster with its first version.
//
// A request with a [member.Raise] in place of the version only raises the format level.
func (x *executor) setVersion(r *memberpb.ClusterVersionSetRequest) Result {
	if raise, ok := member.ParseRaise(r.GetVer()); ok {
		x.m.Members.Raise(raise)
		x.convert()
		return Result{}
	}
	if x.m.Members.Successor() || r.GetSuccessor() {
		rev := x.raised(r.GetRevision())
		if err := x.m.KV.Raise(rev); err != nil {
			return failed(err)
		}
		x.rev = rev
		x.compacted = rev
		x.m.tables.raised(rev)
		x.m.Times.DropAll() // the last mark would date the raised revision
	}
	if beginsOrigin(r, x.m.Members.Version()) {
		x.m.Members.SetOrigin(r.GetOrigin())
	}
	x.m.Members.SetVersion(strings.Clone(r.GetVer()))
	return Result{}
}

// convert brings the data into the form of their format level. It writes nothing if they have that form.
func (x *executor) convert() {
	if x.m.Members.Level() >= member.MergedPermissionsLevel {
		x.m.Auth.MergePermissions()
	}
}

// beginsOrigin reports whether a request sets the origin of the cluster, whose version is given.
func beginsOrigin(r *memberpb.ClusterVersionSetRequest, version string) bool {
	return r.GetOrigin() != 0 && (version == "" || r.GetSuccessor())
}

// OriginAfter returns the origin of the cluster after the given entries, which it does not apply. It skips
// those at or below the position.
func (m *Machine) OriginAfter(entries []*raftpb.Entry) uint64 {
	origin := m.Members.Origin()
	version := m.Members.Version()
	for _, e := range entries {
		data, ok := requestField(e, fieldnum.InternalRaftRequestClusterVersionSet)
		r := new(memberpb.ClusterVersionSetRequest)
		if !ok || e.GetIndex() <= m.pos.Index || r.UnmarshalVT(data) != nil {
			continue
		}
		if raise, ok := member.ParseRaise(r.GetVer()); ok {
			origin = cmp.Or(origin, raise.Origin)
			continue
		}
		if beginsOrigin(r, version) {
			origin = r.GetOrigin()
		}
		version = r.GetVer()
	}
	return origin
}

// ConfStateOf decodes the configuration of a position. It is empty if the position has none.
func ConfStateOf(pos backend.Position) (*raftpb.ConfState, error) {
	cs := new(raftpb.ConfState)
	if len(pos.ConfState) == 0 {
		return cs, nil
	}
	if err := json.Unmarshal(pos.ConfState, cs); err != nil {
		return nil, fmt.Errorf("apply: the configuration stored with entry %d: %w", pos.Index, err)
	}
	return cs, nil
}
