package etcdrules

import (
	"fmt"
	"math"
	"slices"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/lease"
)

// Minor returns the second number of a cluster version, or 0 if there is no version yet.
func Minor(version string) (minor int) {
	_, _ = fmt.Sscanf(version, "3.%d", &minor) // minor remains 0
	return minor
}

// accepts reports whether the alarms and permissions of etcd let r pass.
func (p Replay) accepts(r *requestpb.InternalRaftRequest) (bool, error) {
	g := guard{
		users:   p.m.Auth.Current(),
		leases:  p.m.Leases,
		caller:  auth.Caller{User: r.GetHeader().GetUsername(), Revision: math.MaxUint64},
		noSpace: p.m.Alarms.Active(rpcpb.AlarmType_NOSPACE),
		corrupt: p.m.Alarms.Active(rpcpb.AlarmType_CORRUPT),
	}
	g.outdated = g.users.Enabled && r.GetHeader().GetAuthRevision() < g.users.Revision
	if g.passesAlarms(r) && g.permits(r) {
		return true, nil
	}
	g.early = true
	minor := Minor(p.m.Members.Version())
	if minor < 7 && g.passesAlarms(r) && (g.permits(r) || minor < 6 && (g.noSpace || g.corrupt)) {
		return false, fmt.Errorf("some releases of etcd 3.%d accept this request, and others refuse it; %w", max(minor, 5), ErrUndecided)
	}
	return false, nil
}

// guard makes the checks of etcd for one request.
type guard struct {
	users            *auth.State
	leases           *lease.Table
	caller           auth.Caller
	outdated         bool // users or roles have changed since the credentials were verified
	noSpace, corrupt bool // active alarms
	early            bool // omit the checks that early patch releases omit
}

func (g guard) passesAlarms(r *requestpb.InternalRaftRequest) bool {
	switch {
	case r.Put != nil, r.LeaseGrant != nil:
		return !g.corrupt && !g.noSpace
	case r.Txn != nil:
		return !g.corrupt && !(g.noSpace && g.needsSpace(r.Txn))
	case r.DeleteRange != nil, r.LeaseRevoke != nil, r.Compaction != nil:
		return !g.corrupt
	}
	return true
}

func (g guard) needsSpace(t *rpcpb.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(t.GetSuccess(), t.GetFailure()), func(op *rpcpb.RequestOp) bool {
		return op.GetRequestPut() != nil || !g.early && g.needsSpace(op.GetRequestTxn())
	})
}

func (g guard) permits(r *requestpb.InternalRaftRequest) bool {
	switch {
	case r.Put != nil:
		return g.put(r.Put)
	case r.DeleteRange != nil:
		return g.deleteRange(r.DeleteRange)
	case r.Txn != nil:
		return g.txn(r.Txn)
	case r.LeaseRevoke != nil:
		return g.lease(r.LeaseRevoke.ID)
	case r.AuthEnable != nil, r.AuthDisable != nil, r.AuthUserAdd != nil, r.AuthUserDelete != nil,
		r.AuthUserChangePassword != nil, r.AuthUserGrantRole != nil, r.AuthUserRevokeRole != nil,
		r.AuthRoleAdd != nil, r.AuthRoleDelete != nil, r.AuthRoleGrantPermission != nil, r.AuthRoleRevokePermission != nil:
		return g.admin()
	}
	return true
}

func (g guard) admin() bool { return g.users.Admin(g.caller) == nil }

func (g guard) read(key, end []byte) bool {
	return !g.outdated && g.users.Read(g.caller, key, end) == nil
}

func (g guard) write(key, end []byte) bool {
	return !g.outdated && g.users.Write(g.caller, key, end) == nil
}

func (g guard) lease(id int64) bool {
	return g.admin() || !slices.ContainsFunc(g.leases.Keys(lease.ID(id)), func(key string) bool { return !g.write([]byte(key), nil) })
}

func (g guard) put(r *rpcpb.PutRequest) bool {
	return g.write(r.Key, nil) && g.lease(r.Lease) && (!r.PrevKv || g.read(r.Key, nil))
}

func (g guard) deleteRange(r *rpcpb.DeleteRangeRequest) bool {
	return g.write(r.Key, r.RangeEnd) && (!r.PrevKv || g.read(r.Key, r.RangeEnd))
}

func (g guard) txn(t *rpcpb.TxnRequest) bool {
	return !slices.ContainsFunc(t.Compare, func(c *rpcpb.Compare) bool { return !g.read(c.Key, c.RangeEnd) }) &&
		!slices.ContainsFunc(slices.Concat(t.Success, t.Failure), func(op *rpcpb.RequestOp) bool { return !g.op(op) })
}

func (g guard) op(op *rpcpb.RequestOp) bool {
	switch {
	case op.GetRequestRange() != nil:
		return g.read(op.GetRequestRange().Key, op.GetRequestRange().RangeEnd)
	case op.GetRequestPut() != nil && g.early:
		return g.write(op.GetRequestPut().Key, nil)
	case op.GetRequestPut() != nil:
		return g.put(op.GetRequestPut())
	case op.GetRequestDeleteRange() != nil:
		return g.deleteRange(op.GetRequestDeleteRange())
	case op.GetRequestTxn() != nil:
		return g.early || g.txn(op.GetRequestTxn())
	}
	return true
}
