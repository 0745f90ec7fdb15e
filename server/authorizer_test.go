package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
)

func changeUsers(t *testing.T, n *Node, r *requestpb.InternalRaftRequest) {
	t.Helper()
	if _, err := n.ChangeUsers(auth.AsMember(t.Context()), r); err != nil {
		t.Fatal(err)
	}
}

// enableAnn turns authentication on, and returns the context of a user whose role dev may read the key k.
func enableAnn(t *testing.T, n *Node) context.Context {
	for _, r := range []*requestpb.InternalRaftRequest{
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: auth.Root, HashedPassword: "x"}},
		{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "ann", HashedPassword: "x"}},
		{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "dev"}},
		{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{Name: "dev", Perm: &authpb.Permission{Key: []byte("k")}}},
		{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: "ann", Role: "dev"}},
		{AuthEnable: &rpcpb.AuthEnableRequest{}},
	} {
		changeUsers(t, n, r)
	}
	return auth.NewContext(t.Context(), &auth.Caller{User: "ann", Revision: n.Users().Revision})
}

// If a right is revoked while a member reads, the rows can be newer than the change. So the read fails.
func TestRevokedWhileReading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1).run().nodes[0]
		ann := enableAnn(t, n)
		if _, err := n.Put(auth.AsMember(t.Context()), &rpcpb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		read := func(visit func()) error {
			_, err := n.Range(ann, &rpcpb.RangeRequest{Key: []byte("k")}, func([]byte) error {
				visit()
				return nil
			})
			return err
		}
		if err := read(func() {}); err != nil {
			t.Fatal(err)
		}
		err := read(func() {
			changeUsers(t, n, &requestpb.InternalRaftRequest{AuthRoleDelete: &rpcpb.AuthRoleDeleteRequest{Role: "dev"}})
		})
		if !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("the role was deleted during the read: %v", err)
		}
	})
}

// The leader returns the name of a lease. A member that lags does not know yet that the lease has a secret key.
func TestLeaseNameAtAMemberThatLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		leader, late, root := c.leader(), c.nodes[c.follower()], auth.AsMember(t.Context())
		granted, err := leader.Leases().LeaseGrant(root, &rpcpb.LeaseGrantRequest{TTL: 60, Name: "bob"})
		if err != nil {
			t.Fatal(err)
		}
		ann, ask := enableAnn(t, late), &rpcpb.LeaseTimeToLiveRequest{ID: granted.ID, WithName: true}
		if r, err := late.Leases().LeaseTimeToLive(ann, ask); err != nil || r.Name != "bob" {
			t.Fatalf("without keys: %v, %v", r, err)
		}
		go func() {
			_ = late.applier.Do(root, func(*apply.Machine) error { time.Sleep(100 * time.Millisecond); return nil }) // fails after the end only
		}()
		synctest.Wait()
		if _, err := leader.Put(root, &rpcpb.PutRequest{Key: []byte("secret"), Lease: granted.ID}); err != nil {
			t.Fatal(err)
		}
		if r, err := late.Leases().LeaseTimeToLive(ann, ask); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("with a secret key: %v, %v", r, err)
		}
	})
}

// addWriter adds a user who may write some keys, and returns its context.
func addWriter(t *testing.T, n *Node, name string, keys ...string) context.Context {
	changeUsers(t, n, &requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name, HashedPassword: "x"}})
	changeUsers(t, n, &requestpb.InternalRaftRequest{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: name}})
	for _, key := range keys {
		perm := &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte(key)}
		changeUsers(t, n, &requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{Name: name, Perm: perm}})
	}
	changeUsers(t, n, &requestpb.InternalRaftRequest{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: name, Role: name}})
	return auth.NewContext(t.Context(), &auth.Caller{User: name, Revision: n.Users().Revision})
}

// The owner of a lease is checked only before the proposal, so a member must not pass a lease that it does not know
// yet.
func TestEmptyLeaseAtAMemberThatLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		leader, late := c.leader(), c.nodes[c.follower()]
		ann := enableAnn(t, late)
		bob := addWriter(t, late, "bob", "b")
		if _, err := late.Leases().ListOwners(ann); err != nil { // waits for the format level
			t.Fatal(err)
		}
		for name, take := range map[string]func(id int64) error{
			"revoke": func(id int64) error {
				_, err := late.Leases().LeaseRevoke(bob, &rpcpb.LeaseRevokeRequest{ID: id})
				return err
			},
			"put": func(id int64) error {
				_, err := late.Put(bob, &rpcpb.PutRequest{Key: []byte("b"), Lease: id})
				return err
			},
		} {
			go func() {
				_ = late.applier.Do(ann, func(*apply.Machine) error { time.Sleep(100 * time.Millisecond); return nil }) // fails after the end only
			}()
			synctest.Wait()
			granted, err := leader.Leases().LeaseGrant(ann, &rpcpb.LeaseGrantRequest{TTL: 60})
			if err != nil {
				t.Fatal(err)
			}
			if err := take(granted.ID); !errors.Is(err, errs.ErrPermissionDenied) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
