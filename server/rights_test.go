package server

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
)

// If a right is revoked while a member reads, the rows can be newer than the change. So the read fails.
func TestRevokedWhileReading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1).run().nodes[0]
		change := func(r *requestpb.InternalRaftRequest) {
			t.Helper()
			if _, err := n.ChangeUsers(auth.AsMember(t.Context()), r); err != nil {
				t.Fatal(err)
			}
		}
		for _, r := range []*requestpb.InternalRaftRequest{
			{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: auth.Root, HashedPassword: "x"}},
			{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
			{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "ann", HashedPassword: "x"}},
			{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "dev"}},
			{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{Name: "dev", Perm: &authpb.Permission{Key: []byte("k")}}},
			{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: "ann", Role: "dev"}},
			{AuthEnable: &rpcpb.AuthEnableRequest{}},
		} {
			change(r)
		}
		if _, err := n.Put(auth.AsMember(t.Context()), &rpcpb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		ann := auth.NewContext(t.Context(), &auth.Caller{User: "ann", Revision: n.Users().Revision})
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
			change(&requestpb.InternalRaftRequest{AuthRoleDelete: &rpcpb.AuthRoleDeleteRequest{Role: "dev"}})
		})
		if !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("the role was deleted during the read: %v", err)
		}
	})
}
