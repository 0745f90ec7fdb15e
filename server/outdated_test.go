package server

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
)

// A fence that has only a condition does not pass at a member that has missed the change.
func TestTxnWithoutOperationsIsLinearizable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, lost, leader, voter := mutableCluster(t)
		i := c.newcomer()
		_, _, err := leader.MemberAddReplica(t.Context(), c.cfgs[i].PeerURLs)
		must.OK(t, err)
		replica := c.start(i)
		c.ready(replica)
		for key, n := range map[string]*Node{"voter": voter, "replica": replica} {
			absent := &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{Key: []byte(key), Target: rpcpb.Compare_VERSION}}}
			nested := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: absent}}}}
			lost.to.Store(n.id)
			put(t, leader, key, "v")
			for _, txn := range []*rpcpb.TxnRequest{absent, nested} {
				if r, err := n.Txn(within(t, n.ElectionTimeout()/4), txn); err == nil {
					t.Errorf("the %s answers from old data: %v", key, r)
				}
			}
			lost.to.Store(0)
			if r, err := n.Txn(t.Context(), absent); err != nil || r.Succeeded {
				t.Errorf("the %s, when it hears the leader again: %v, %v", key, r, err)
			}
		}
	})
}

// A member that has not learned of its removal sends its clients to the others.
func TestRemovedMemberDeniesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, lost, leader, removed := mutableCluster(t)
		root := auth.AsMember(t.Context())
		lease := must.Get(leader.Leases().LeaseGrant(root, &rpcpb.LeaseGrantRequest{TTL: 600}))(t).ID
		ann := enableAnn(t, removed)
		write := &rpcpb.PutRequest{Key: []byte("k")}
		if _, err := removed.Put(ann, write); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Fatalf("without the permission: %v", err)
		}

		time.Sleep(6 * leader.ElectionTimeout()) // a removal needs members that have been connected for a while
		lost.to.Store(removed.id)
		must.Get(leader.MemberRemove(root, removed.id))(t)
		changeUsers(t, leader, &requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
			Name: "dev",
			Perm: &authpb.Permission{Key: write.Key, PermType: authpb.Permission_READWRITE},
		}})
		_, renewal := removed.Leases().LeaseRenew(root, lease)
		_, question := removed.Leases().LeaseTimeToLive(root, &rpcpb.LeaseTimeToLiveRequest{ID: lease})
		promotion := leaderView{removed}.Promote(root, leader.id)
		_, granted := removed.Put(ann, write)
		for name, err := range map[string]error{"renewal": renewal, "TTL": question, "promotion": promotion, "put": granted} {
			if !errs.IsRefusal(err) {
				t.Errorf("%s: got %v, want a refusal", name, err)
			}
		}
		for i, n := range c.nodes {
			if n == removed {
				c.ended(i)
			}
		}
	})
}

// A member without a leader may have missed a grant. It still serves what it knows to be permitted.
func TestMemberWithoutLeaderDeniesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, lost, leader, cutOff := mutableCluster(t)
		ann := enableAnn(t, cutOff)
		read := func(key string) error {
			_, err := cutOff.Range(ann, &rpcpb.RangeRequest{Key: []byte(key), Serializable: true}, func([]byte) error { return nil })
			return err
		}
		lost.to.Store(cutOff.id)
		changeUsers(t, leader, &requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
			Name: "dev",
			Perm: &authpb.Permission{Key: []byte("new")},
		}})
		time.Sleep(3 * leader.ElectionTimeout())
		if cutOff.Leader() != 0 {
			t.Fatal("the member still has a leader")
		}
		must.OK(t, read("k"))
		if err := read("new"); !errs.IsRefusal(err) {
			t.Errorf("a key that was granted meanwhile: got %v, want a refusal", err)
		}

		lost.to.Store(0)
		time.Sleep(3 * leader.ElectionTimeout())
		must.OK(t, read("new"))
		if err := read("other"); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("a key without a permission: %v", err)
		}
	})
}
