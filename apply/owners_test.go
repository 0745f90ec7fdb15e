package apply_test

import (
	"math"
	"testing"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
)

func sentBy(user string, r *requestpb.InternalRaftRequest) *requestpb.InternalRaftRequest {
	r.Header = &requestpb.RequestHeader{Username: user, AuthRevision: math.MaxUint64}
	return r
}

func isolate(user string, limit int64) *requestpb.InternalRaftRequest {
	return sentBy("root", &requestpb.InternalRaftRequest{OwnerSet: &coorddpb.SetOwnerRequest{User: user, MaxLeases: limit}})
}

// newOwnersReplica has the users root, a and b. Each may write the key that is its name.
func newOwnersReplica(t *testing.T, level member.Level) *replica {
	r := newReplica(t)
	r.do(raise(level, testOrigin))
	for _, name := range []string{"root", "a", "b"} {
		own := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(name)}
		r.do(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name}})
		r.do(&requestpb.InternalRaftRequest{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: name}})
		r.do(&requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{Name: name, Perm: own}})
		r.do(&requestpb.InternalRaftRequest{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: name, Role: name}})
	}
	r.do(&requestpb.InternalRaftRequest{AuthEnable: &rpcpb.AuthEnableRequest{}})
	return r
}

func TestOwnersNeedTheirLevel(t *testing.T) {
	r := newOwnersReplica(t, member.LeaseLevel)
	r.do(sentBy("a", grantReq(1, 60)))
	r.do(sentBy("a", putTTL("a", 60)))
	r.wantError(isolate("a", 1), errs.ErrOwnersUnsupported)
	if u := r.m.Leases.Usage(""); u.Explicit != 1 || u.Implicit != 1 {
		t.Errorf("without an owner: %+v", u)
	}
	r.do(sentBy("root", raise(member.OwnerLevel, testOrigin)))
	r.do(isolate("a", 1))
	r.do(sentBy("a", put("a", "keeps its lease from before the upgrade", 1)))
}

func TestIsolatedLeasesDoNotExistForOthers(t *testing.T) {
	for _, isolated := range []string{"a", "b"} {
		r := newOwnersReplica(t, member.OwnerLevel)
		r.do(sentBy("a", grantReq(1, 60)))
		r.do(sentBy("a", grantReq(2, 60)))
		r.do(sentBy("a", put("a", "v", 2)))
		r.wantError(sentBy("b", put("b", "v", 2)), errs.ErrPermissionDenied)
		r.do(isolate(isolated, 5))
		r.wantError(sentBy(isolated, isolate(isolated, 0)), errs.ErrPermissionDenied)
		for _, id := range []int64{1, 2, 3} { // without a key, with one, and absent
			ops := []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put("b", "v", id).Put}}}
			r.wantError(sentBy("b", put("b", "v", id)), errs.ErrLeaseNotFound)
			r.wantError(sentBy("b", revoke(id, 0)), errs.ErrLeaseNotFound)
			r.wantError(sentBy("b", &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: ops}}), errs.ErrLeaseNotFound)
			r.do(sentBy("b", &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Failure: ops}}))
		}
		r.do(sentBy("root", revoke(2, 0)))
		r.do(isolate(isolated, 0))
		r.do(sentBy("b", put("b", "v", 1)))
	}
}

func TestLimitOfLeases(t *testing.T) {
	r := newOwnersReplica(t, member.OwnerLevel)
	r.wantError(isolate("a", -1), errs.ErrLeaseLimitInvalid)
	r.wantError(isolate("nobody", 1), errs.ErrUserNotFound)
	r.do(isolate("a", 1))
	r.do(sentBy("root", &requestpb.InternalRaftRequest{AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: "a"}}))
	r.do(sentBy("a", grantReq(1, 60)))
	r.do(sentBy("a", putTTL("a", 60)))
	r.m.Publish()
	must.OK(t, r.m.Commit(true))
	r.crash()
	r.wantError(sentBy("a", grantReq(2, 60)), errs.ErrTooManyLeases)
	r.wantError(sentBy("a", grantReq(1, 60)), errs.ErrLeaseExist)
	r.do(sentBy("b", grantReq(3, 60)))
	r.do(sentBy("a", revoke(1, 0)))
	r.do(sentBy("a", grantReq(2, 60)))
	if u := r.m.Leases.Usage("a"); u != (lease.Usage{Owner: "a", Explicit: 1, Implicit: 1}) {
		t.Errorf("usage: %+v", u)
	}
}

func TestLowerLevelHasNoOwners(t *testing.T) {
	r := newOwnersReplica(t, member.OwnerLevel)
	r.do(isolate("a", 1))
	r.do(sentBy("a", grantReq(1, 60)))
	r.m.Publish()
	must.OK(t, r.m.SetClock(apply.ShortClock))
	must.OK(t, r.m.Found(r.m.Position().Index, 1, nil, true))
	r.crash()
	if owner, ok := r.m.Leases.Owner(1); !ok || owner != "" || r.m.Auth.Current().IsolatesLeases() {
		t.Errorf("lease exists: %t, owner %q, limit %d", ok, owner, r.m.Auth.Current().MaxLeases("a"))
	}
}
