package auth

import (
	"context"
	"slices"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

// Calls that manage the cluster need the root role; without credentials they say that the user name
// is empty.
func TestCallsThatNeedRoot(t *testing.T) {
	m, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{both, "\x00", "\x00"})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	snapshot := func(c context.Context) error {
		s, err := a.Snapshot(c, &pb.SnapshotRequest{})
		if err == nil {
			_, err = s.Recv()
		}
		return err
	}
	calls := map[string]func(context.Context) error{
		"Compact":      func(c context.Context) error { _, e := a.Compact(c, &pb.CompactionRequest{Revision: 1}); return e },
		"AuthEnable":   func(c context.Context) error { _, e := a.AuthEnable(c, &pb.AuthEnableRequest{}); return e },
		"AuthDisable":  func(c context.Context) error { _, e := a.AuthDisable(c, &pb.AuthDisableRequest{}); return e },
		"UserAdd":      func(c context.Context) error { _, e := a.UserAdd(c, &pb.AuthUserAddRequest{Name: "n"}); return e },
		"UserDelete":   func(c context.Context) error { _, e := a.UserDelete(c, &pb.AuthUserDeleteRequest{Name: "n"}); return e },
		"UserGetOther": func(c context.Context) error { _, e := a.UserGet(c, &pb.AuthUserGetRequest{Name: "root"}); return e },
		"UserList":     func(c context.Context) error { _, e := a.UserList(c, &pb.AuthUserListRequest{}); return e },
		"UserGrantRole": func(c context.Context) error {
			_, e := a.UserGrantRole(c, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"})
			return e
		},
		"UserRevokeRole": func(c context.Context) error {
			_, e := a.UserRevokeRole(c, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "u"})
			return e
		},
		"UserChangePassword": func(c context.Context) error {
			_, e := a.UserChangePassword(c, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "p2"})
			return e
		},
		"RoleAdd":      func(c context.Context) error { _, e := a.RoleAdd(c, &pb.AuthRoleAddRequest{Name: "r"}); return e },
		"RoleDelete":   func(c context.Context) error { _, e := a.RoleDelete(c, &pb.AuthRoleDeleteRequest{Role: "u"}); return e },
		"RoleList":     func(c context.Context) error { _, e := a.RoleList(c, &pb.AuthRoleListRequest{}); return e },
		"RoleGetOther": func(c context.Context) error { _, e := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "root"}); return e },
		"RoleGrantPermission": func(c context.Context) error {
			_, e := a.RoleGrantPermission(c, &pb.AuthRoleGrantPermissionRequest{Name: "u", Perm: &authpb.Permission{Key: []byte("k")}})
			return e
		},
		"RoleRevokePermission": func(c context.Context) error {
			_, e := a.RoleRevokePermission(c, &pb.AuthRoleRevokePermissionRequest{Role: "u", Key: []byte("\x00"), RangeEnd: []byte("\x00")})
			return e
		},
		"AlarmActivate": func(c context.Context) error {
			_, e := a.Alarm(c, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
			return e
		},
		"AlarmDeactivate": func(c context.Context) error {
			_, e := a.Alarm(c, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
			return e
		},
		"Defragment": func(c context.Context) error { _, e := a.Defragment(c, &pb.DefragmentRequest{}); return e },
		"Hash":       func(c context.Context) error { _, e := a.Hash(c, &pb.HashRequest{}); return e },
		"HashKV":     func(c context.Context) error { _, e := a.HashKV(c, &pb.HashKVRequest{}); return e },
		"Snapshot":   snapshot,
		"MoveLeader": func(c context.Context) error { _, e := a.MoveLeader(c, &pb.MoveLeaderRequest{TargetID: 1}); return e },
		"Downgrade":  func(c context.Context) error { _, e := a.Downgrade(c, &pb.DowngradeRequest{Version: "3.6"}); return e },
		"MemberAdd": func(c context.Context) error {
			_, e := a.MemberAdd(c, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}})
			return e
		},
		"MemberRemove": func(c context.Context) error { _, e := a.MemberRemove(c, &pb.MemberRemoveRequest{ID: 1}); return e },
		"MemberUpdate": func(c context.Context) error {
			_, e := a.MemberUpdate(c, &pb.MemberUpdateRequest{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}})
			return e
		},
		"MemberPromote": func(c context.Context) error { _, e := a.MemberPromote(c, &pb.MemberPromoteRequest{ID: 1}); return e },
	}
	for name, call := range calls {
		target.WantStatus(t, name+" as a user", call(u), codes.PermissionDenied, denied)
		target.WantStatus(t, name+" without credentials", call(ctx(t)), codes.InvalidArgument, userEmpty)
	}
	if _, err := a.HashKV(root, &pb.HashKVRequest{}); err != nil {
		t.Errorf("root: %v", err)
	}
	if !m.Alive() {
		t.Error("the member died")
	}
}

// Calls that describe the caller and the cluster need any user; the status of authentication needs
// none.
func TestCallsThatNeedAnyUser(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw")
	enable(t, a)
	u := as(t, a, "u", "pw")
	for name, call := range map[string]func(context.Context) error{
		"Status":     func(c context.Context) error { _, e := a.Status(c, &pb.StatusRequest{}); return e },
		"AlarmGet":   func(c context.Context) error { _, e := a.Alarm(c, &pb.AlarmRequest{}); return e },
		"MemberList": func(c context.Context) error { _, e := a.MemberList(c, &pb.MemberListRequest{}); return e },
		"LeaseGrant": func(c context.Context) error { _, e := a.LeaseGrant(c, &pb.LeaseGrantRequest{TTL: 60}); return e },
		"UserGet":    func(c context.Context) error { _, e := a.UserGet(c, &pb.AuthUserGetRequest{Name: "u"}); return e },
		"RoleGet":    func(c context.Context) error { _, e := a.RoleGet(c, &pb.AuthRoleGetRequest{Role: "u"}); return e },
	} {
		if err := call(u); err != nil {
			t.Errorf("%s as a user: %v", name, err)
		}
		target.WantStatus(t, name+" without credentials", call(ctx(t)), codes.InvalidArgument, userEmpty)
	}
	if _, err := a.AuthStatus(ctx(t), &pb.AuthStatusRequest{}); err != nil {
		t.Errorf("AuthStatus without credentials: %v", err)
	}
}

// A request is allowed exactly when its whole interval lies in the union of the user's grants of
// that kind.
func TestKeyPermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw",
		perm{read, "key", ""}, perm{write, "wkey", ""},
		perm{both, "dir/", "dir0"},
		perm{read, "m", "p"}, perm{read, "p", "r"}, // two grants that touch
		perm{write, "x", "\x00"}) // from-key
	enable(t, a)
	u := as(t, a, "u", "pw")
	del := func(c context.Context, key, end string) error {
		_, err := a.DeleteRange(c, &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
		return err
	}
	for _, x := range []struct {
		op, key, end string
		ok           bool
	}{
		{"get", "key", "", true}, {"get", "key1", "", false}, {"get", "ke", "", false}, {"get", "key", "kez", false},
		{"get", "key", "\x00", false}, {"get", "wkey", "", false}, {"put", "key", "", false}, {"put", "wkey", "", true},
		{"del", "wkey", "", true}, {"del", "key", "", false},
		{"get", "dir/", "dir0", true}, {"get", "dir/a", "", true}, {"put", "dir/a", "", true}, {"get", "dir", "", false},
		{"put", "dir0", "", false}, {"get", "dir/", "dir1", false}, {"get", "dir/a", "dir/b", true}, {"del", "dir/", "dir0", true},
		{"get", "m", "r", true}, {"get", "n", "q", true}, {"get", "m", "s", false}, {"get", "r", "", false}, {"get", "l", "n", false},
		{"put", "x", "", true}, {"put", "zzz", "", true}, {"put", "w", "", false}, {"del", "x", "\x00", true}, {"del", "y", "z", true},
		{"del", "w", "\x00", false}, {"get", "x", "", false}, {"get", "\x00", "\x00", false},
	} {
		var err error
		switch x.op {
		case "get":
			err = get(u, a, x.key, x.end)
		case "put":
			err = put(u, a, x.key)
		case "del":
			err = del(u, x.key, x.end)
		}
		what := x.op + " " + x.key + " " + x.end
		if x.ok && err != nil {
			t.Errorf("%q: %v", what, err)
		} else if !x.ok {
			target.WantStatus(t, what, err, codes.PermissionDenied, denied)
		}
	}
	target.WantStatus(t, "no credentials", get(ctx(t), a, "key", ""), codes.InvalidArgument, userEmpty)
}

// A grant of reading from the empty key on, which clients write as the zero byte, opens every read.
func TestGrantFromTheEmptyKey(t *testing.T) {
	m, a := one(t)
	target.Must(t, put(ctx(t), a, "k"))
	addUser(t, ctx(t), a, "u", "pw")
	_, err := m.Client().RoleGrantPermission(ctx(t), "u", "\x00", "\x00", 0)
	target.Must(t, err)
	enable(t, a)
	cli := m.Client(target.User("u", "pw"))
	g, err := cli.Get(ctx(t), "", clientv3.WithFromKey())
	if err != nil || g.Count != 1 {
		t.Errorf("everything: %v %v", g, err)
	}
	u := as(t, a, "u", "pw")
	target.Must(t, get(u, a, "k", "\x00"))
	target.WantStatus(t, "write", put(u, a, "k"), codes.PermissionDenied, denied)
}

// A user without the right to read a key does not get its previous value back from a put or a
// delete.
func TestPreviousValueNeedsRead(t *testing.T) {
	_, a := one(t)
	target.Must(t, put(ctx(t), a, "k"))
	addUser(t, ctx(t), a, "u", "pw", perm{write, "k", ""})
	enable(t, a)
	u := as(t, a, "u", "pw")
	_, err := a.Put(u, &pb.PutRequest{Key: []byte("k"), Value: []byte("2"), PrevKv: true})
	target.WantStatus(t, "put", err, codes.PermissionDenied, denied)
	_, err = a.DeleteRange(u, &pb.DeleteRangeRequest{Key: []byte("k"), PrevKv: true})
	target.WantStatus(t, "delete", err, codes.PermissionDenied, denied)
	target.Must(t, put(u, a, "k"))
}

// A transaction needs read permission on its compares and permission for the operations of both
// branches at every depth.
func TestTxnPermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "r", ""}, perm{both, "rw", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	get, put := target.OpGet, target.OpPut
	cmp := func(key string) []*pb.Compare { return []*pb.Compare{target.CmpVersion(key, pb.Compare_GREATER, 100)} }
	nest := func(x *pb.TxnRequest) []*pb.RequestOp { return []*pb.RequestOp{target.OpOf(x)} }
	for _, x := range []struct {
		what string
		txn  *pb.TxnRequest
		ok   bool
	}{
		{"allowed", &pb.TxnRequest{Compare: cmp("r"), Success: []*pb.RequestOp{put("rw", "1")}, Failure: []*pb.RequestOp{get("r", "")}}, true},
		{"compare on a foreign key", &pb.TxnRequest{Compare: cmp("x"), Success: []*pb.RequestOp{get("r", "")}}, false},
		{"compare on a foreign interval", &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("r"), RangeEnd: []byte("s"), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{}}}}, false},
		{"foreign put in the branch not taken", &pb.TxnRequest{Compare: cmp("r"), Success: []*pb.RequestOp{put("x", "1")}, Failure: []*pb.RequestOp{get("r", "")}}, false},
		{"foreign read in the branch taken", &pb.TxnRequest{Compare: cmp("r"), Failure: []*pb.RequestOp{get("x", "")}}, false},
		{"foreign delete", &pb.TxnRequest{Success: []*pb.RequestOp{target.OpDel("x", "")}}, false},
		{"put on a key that may only be read", &pb.TxnRequest{Success: []*pb.RequestOp{put("r", "1")}}, false},
		{"nested allowed", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Compare: cmp("r"), Failure: []*pb.RequestOp{put("rw", "2")}})}, true},
		{"nested foreign put", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Success: []*pb.RequestOp{put("x", "1")}})}, false},
		{"nested compare on a foreign key", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Compare: cmp("x"), Failure: []*pb.RequestOp{put("rw", "2")}})}, false},
		{"foreign delete two levels down, branch not taken", &pb.TxnRequest{Success: nest(&pb.TxnRequest{Failure: nest(&pb.TxnRequest{Success: []*pb.RequestOp{target.OpDel("x", "")}})})}, false},
	} {
		_, err := a.Txn(u, x.txn)
		if x.ok && err != nil {
			t.Errorf("%s: %v", x.what, err)
		} else if !x.ok {
			target.WantStatus(t, x.what, err, codes.PermissionDenied, denied)
		}
	}
	r, err := a.Range(root, &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00")})
	if err != nil || target.Keys(r.Kvs) != "rw" {
		t.Errorf("keys written: %v %v, want rw alone", r, err)
	}
}

// Ending or describing a lease needs rights on the keys that are attached to it.
func TestLeasePermissions(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{both, "mine", ""}, perm{write, "wo", ""})
	addUser(t, ctx(t), a, "none", "pw")
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	lease := func(keys ...string) int64 {
		g, err := a.LeaseGrant(root, &pb.LeaseGrantRequest{TTL: 600})
		target.Must(t, err)
		for _, k := range keys {
			_, err = a.Put(root, &pb.PutRequest{Key: []byte(k), Lease: g.ID})
			target.Must(t, err)
		}
		return g.ID
	}
	ttl := func(id int64, keys bool) error {
		_, err := a.LeaseTimeToLive(u, &pb.LeaseTimeToLiveRequest{ID: id, Keys: keys})
		return err
	}
	mixed := lease("mine", "secret")
	_, err := a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: mixed})
	target.WantStatus(t, "revoke with a foreign key", err, codes.PermissionDenied, denied)
	target.WantStatus(t, "keys of a lease with a foreign key", ttl(mixed, true), codes.PermissionDenied, denied)
	if err := ttl(mixed, false); err != nil {
		t.Errorf("time to live without keys: %v", err)
	}
	_, err = a.LeaseLeases(u, &pb.LeaseLeasesRequest{})
	target.WantStatus(t, "list of leases", err, codes.PermissionDenied, denied)
	wo := lease("wo")
	target.WantStatus(t, "keys of a lease with a write-only key", ttl(wo, true), codes.PermissionDenied, denied)
	_, err = a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: wo})
	target.Must(t, err)
	own := lease("mine")
	target.Must(t, ttl(own, true))
	_, err = a.LeaseRevoke(u, &pb.LeaseRevokeRequest{ID: own})
	target.Must(t, err)
	if r, err := a.Range(root, &pb.RangeRequest{Key: []byte("mine")}); err != nil || len(r.Kvs) != 0 {
		t.Errorf("the revoked lease's key: %v %v", r, err)
	}
	_, err = a.LeaseTimeToLive(ctx(t), &pb.LeaseTimeToLiveRequest{ID: mixed, Keys: true})
	target.WantStatus(t, "keys without credentials", err, codes.InvalidArgument, userEmpty)
}

// Granting and revoking roles and permissions acts at once on tokens in use; deleting a user ends
// its tokens.
func TestRoleChangeTakesEffect(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	target.WantStatus(t, "write before", put(u, a, "k"), codes.PermissionDenied, denied)
	grant(t, root, a, "u", perm{both, "k", ""})
	target.Must(t, put(u, a, "k"))
	_, err := a.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "u", Key: []byte("k")})
	target.Must(t, err)
	target.WantStatus(t, "after revoking the permission", get(u, a, "k", ""), codes.PermissionDenied, denied)
	_, err = a.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"})
	target.Must(t, err)
	target.Must(t, put(u, a, "any"))
	_, err = a.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "root"})
	target.Must(t, err)
	target.WantStatus(t, "after revoking the role", put(u, a, "any"), codes.PermissionDenied, denied)
	_, err = a.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "u"})
	target.Must(t, err)
	target.WantStatus(t, "after deleting the user", get(u, a, "k", ""), codes.Unauthenticated, badToken)
}

// Users, tokens and the switch itself are the same on every member of the cluster.
func TestAuthOnEveryMember(t *testing.T) {
	c := target.Three(t, "--bcrypt-cost", "4")
	a := c.Members[0].API()
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	root := enable(t, a)
	u := as(t, a, "u", "pw")
	target.Must(t, put(u, a, "k"))
	for _, m := range c.Members {
		b := m.API()
		if err := get(u, b, "k", ""); err != nil {
			t.Errorf("%s with m1's token: %v", m.Name, err)
		}
		target.WantStatus(t, m.Name+" foreign key", get(u, b, "x", ""), codes.PermissionDenied, denied)
	}
	_, err := c.Members[1].API().AuthDisable(root, &pb.AuthDisableRequest{})
	target.Must(t, err)
	for _, m := range c.Members {
		if err := get(ctx(t), m.API(), "x", ""); err != nil {
			t.Errorf("%s after disabling: %v", m.Name, err)
		}
	}
}

// A watch is checked when it is created: a refused one is answered as created and canceled with a
// reason, and the others of its stream live on.
func TestWatchUnderAuth(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{read, "k", ""}, perm{read, "d/", "d0"})
	root := enable(t, a)
	w, err := a.Watch(as(t, a, "u", "pw"))
	target.Must(t, err)
	create := func(key, end string) *pb.WatchResponse {
		t.Helper()
		target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end)}}}))
		r, err := w.Recv()
		target.Must(t, err)
		return r
	}
	if r := create("k", ""); !r.Created || r.Canceled {
		t.Fatalf("allowed watch: %v", r)
	}
	for _, x := range [][2]string{{"x", ""}, {"k", "\x00"}, {"d/", "d1"}, {"\x00", "\x00"}} {
		r := create(x[0], x[1])
		if !r.Created || !r.Canceled || r.WatchId != -1 || r.CancelReason != "rpc error: code = PermissionDenied desc = "+denied {
			t.Errorf("watch of %q: %v", x, r)
		}
	}
	if r := create("d/", "d0"); !r.Created || r.Canceled {
		t.Fatalf("second allowed watch: %v", r)
	}
	for _, key := range []string{"x", "k", "d/1"} {
		target.Must(t, put(root, a, key))
	}
	var got []string
	for len(got) < 2 {
		r, err := w.Recv()
		target.Must(t, err)
		for _, e := range r.Events {
			got = append(got, string(e.Kv.Key))
		}
	}
	if !slices.Equal(got, []string{"k", "d/1"}) && !slices.Equal(got, []string{"d/1", "k"}) {
		t.Errorf("events of %v", got)
	}
}

// A watch stream without credentials, or with a bad token, gets the reason.
func TestWatchWithoutCredentials(t *testing.T) {
	_, a := one(t)
	enable(t, a)
	for _, x := range []struct {
		c      context.Context
		reason string
	}{
		{ctx(t), "rpc error: code = InvalidArgument desc = " + userEmpty},
		{target.WithToken(ctx(t), "bad.1"), "rpc error: code = Unauthenticated desc = " + badToken},
	} {
		w, err := a.Watch(x.c)
		target.Must(t, err)
		target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
		r, err := w.Recv()
		if err != nil || !r.Created || !r.Canceled || r.CancelReason != x.reason {
			t.Errorf("%v %v, want canceled for %q", r, err, x.reason)
		}
	}
}
