package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	alphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server"
)

// guardedMember is a real member with authentication. The user mine may read and write the keys below
// mine/, the user other has no permissions, and root may do everything.
type guardedMember struct {
	*Services
	t      testing.TB
	node   *server.Node
	server *grpc.Server
	conn   grpc.ClientConnInterface
}

func serveGuarded(t testing.TB, change ...func(*Config)) *guardedMember {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + ln.Addr().String()
	node, err := server.Open(t.Context(), server.Config{
		Name: "m1", DataDir: filepath.Join(t.TempDir(), "m1"), InitialCluster: "m1=" + url, ClusterToken: "test", NewCluster: true,
		PeerURLs: []string{url}, ClientURLs: []string{"http://127.0.0.1:1"}, PeerListeners: []net.Listener{ln},
		Tick: 20 * time.Millisecond, InitialTickAdvance: true, UnsafeNoFsync: true, AuthToken: "simple", BcryptCost: 4,
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Node: node, Leases: node.Leases(), Hub: node.Hub(), Credentials: testCredentials{node.Users}}
	for _, f := range change {
		f(&cfg)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
		s.Close()
	})
	select {
	case <-node.Ready():
	case <-time.After(testTimeout):
		t.Fatal("the member is not ready")
	}
	eventually(t, func() bool { return node.BeginWrites().Origin != 0 }, func() {})
	m := &guardedMember{Services: s, t: t, node: node, server: s.NewServer()}
	m.conn = dialServer(t, m.server)
	for _, name := range []string{auth.Root, "mine", "other"} {
		m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name, HashedPassword: "x"}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "mine"}})
	m.change(&requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
		Name: "mine", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("mine/"), RangeEnd: []byte("mine0")},
	}})
	for _, name := range []string{auth.Root, "mine"} {
		m.change(&requestpb.InternalRaftRequest{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: name, Role: name}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthEnable: &rpcpb.AuthEnableRequest{}})
	return m
}

// change changes users or roles as the member itself.
func (m *guardedMember) change(r *requestpb.InternalRaftRequest) {
	m.t.Helper()
	if _, err := m.node.ChangeUsers(auth.AsMember(m.t.Context()), r); err != nil {
		m.t.Fatal(err)
	}
}

// revoke revokes the role of the user mine.
func (m *guardedMember) revoke() {
	m.t.Helper()
	m.change(&requestpb.InternalRaftRequest{AuthUserRevokeRole: &rpcpb.AuthUserRevokeRoleRequest{Name: "mine", Role: "mine"}})
}

// lease grants a lease with a key, as root.
func (m *guardedMember) lease(key string) int64 {
	m.t.Helper()
	ctx := auth.AsMember(m.t.Context())
	l, err := m.node.Leases().LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: 600})
	if err == nil {
		_, err = m.node.Put(ctx, &rpcpb.PutRequest{Key: []byte(key), Lease: l.GetID()})
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return l.GetID()
}

// allowed is the set of callers that may make a call.
type allowed int

const (
	onlyRoot allowed = iota
	mineToo          // and the user mine
	allUsers         // and the user other
	everybody
)

// permissionCase is a call of a method. Its error may have any other reason than permissions.
type permissionCase struct {
	method string
	name   string
	who    allowed
	call   func(ctx context.Context) error
}

// unaryCase returns a case for a unary method.
func unaryCase[Q, R any](method, name string, who allowed, call func(context.Context, Q, ...grpc.CallOption) (R, error), req Q) permissionCase {
	return permissionCase{method, name, who, func(ctx context.Context) error {
		_, err := call(ctx, req)
		return err
	}}
}

// streamCase returns a case for a stream with one request. It receives one message.
func streamCase[Q, R any](method, name string, who allowed, call func(context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[R], error), req Q) permissionCase {
	return permissionCase{method, name, who, func(ctx context.Context) error {
		stream, err := call(ctx, req)
		if err != nil {
			return err
		}
		_, err = stream.Recv()
		return err
	}}
}

func watchCase(c services.WatchClient, name string, who allowed, key, end string) permissionCase {
	return permissionCase{services.Watch_Watch_FullMethodName, name, who, func(ctx context.Context) error {
		stream, err := c.Watch(ctx)
		if err != nil {
			return err
		}
		create := &rpcpb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end)}
		if err := stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
			return err
		}
		return canceled(stream.Recv())
	}}
}

// canceled returns the reason if a response cancels a watcher.
func canceled(resp *rpcpb.WatchResponse, err error) error {
	if err == nil && resp.GetCanceled() {
		return errors.New(resp.GetCancelReason())
	}
	return err
}

func keepAliveCase(c services.LeaseClient, name string, who allowed, id int64) permissionCase {
	return permissionCase{services.Lease_LeaseKeepAlive_FullMethodName, name, who, func(ctx context.Context) error {
		stream, err := c.LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}
		if err := stream.Send(&rpcpb.LeaseKeepAliveRequest{ID: id}); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		_, err = stream.Recv()
		return err
	}}
}

func (m *guardedMember) keyCases() []permissionCase {
	kv := services.NewKVClient(m.conn)
	k, foreign := []byte("mine/k"), []byte("k")
	put := func(key []byte) *rpcpb.RequestOp {
		return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: key}}}
	}
	get := func(key []byte) *rpcpb.RequestOp {
		return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Key: key}}}
	}
	txn := func(name string, who allowed, compare []byte, ops ...*rpcpb.RequestOp) permissionCase {
		r := &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{Key: compare}}, Failure: ops}
		return unaryCase(services.KV_Txn_FullMethodName, name, who, kv.Txn, r)
	}
	nested := func(compare []byte, ops ...*rpcpb.RequestOp) *rpcpb.RequestOp {
		r := &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{Key: compare}}, Failure: ops}
		return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: r}}
	}
	return []permissionCase{
		unaryCase(services.KV_Range_FullMethodName, "own key", mineToo, kv.Range, &rpcpb.RangeRequest{Key: k}),
		unaryCase(services.KV_Range_FullMethodName, "own keys, serializable", mineToo, kv.Range, &rpcpb.RangeRequest{Key: []byte("mine/"), RangeEnd: []byte("mine0"), Serializable: true}),
		unaryCase(services.KV_Range_FullMethodName, "from an own key on", onlyRoot, kv.Range, &rpcpb.RangeRequest{Key: k, RangeEnd: []byte{0}}),
		unaryCase(services.KV_Range_FullMethodName, "count of foreign keys", onlyRoot, kv.Range, &rpcpb.RangeRequest{Key: foreign, RangeEnd: []byte("l"), CountOnly: true}),
		streamCase(services.KV_RangeStream_FullMethodName, "own key", mineToo, kv.RangeStream, &rpcpb.RangeRequest{Key: k}),
		streamCase(services.KV_RangeStream_FullMethodName, "foreign key", onlyRoot, kv.RangeStream, &rpcpb.RangeRequest{Key: foreign}),
		unaryCase(services.KV_Put_FullMethodName, "own key", mineToo, kv.Put, &rpcpb.PutRequest{Key: k, PrevKv: true}),
		unaryCase(services.KV_Put_FullMethodName, "foreign key", onlyRoot, kv.Put, &rpcpb.PutRequest{Key: foreign}),
		unaryCase(services.KV_Put_FullMethodName, "lease with a foreign key", onlyRoot, kv.Put, &rpcpb.PutRequest{Key: k, Lease: m.lease("leased")}),
		unaryCase(services.KV_DeleteRange_FullMethodName, "own key", mineToo, kv.DeleteRange, &rpcpb.DeleteRangeRequest{Key: k, PrevKv: true}),
		unaryCase(services.KV_DeleteRange_FullMethodName, "foreign keys", onlyRoot, kv.DeleteRange, &rpcpb.DeleteRangeRequest{Key: foreign, RangeEnd: []byte("l")}),
		txn("own keys", mineToo, k, put(k), get(k)),
		txn("read own key", mineToo, k, get(k)),
		txn("read foreign key", onlyRoot, k, get(foreign)),
		txn("put foreign key", onlyRoot, k, get(k), put(foreign)),
		txn("compare foreign key", onlyRoot, foreign),
		txn("nested, own keys", mineToo, k, nested(k, put(k))),
		txn("nested, put foreign key", onlyRoot, k, nested(k, put(foreign))),
		txn("nested, read foreign key", onlyRoot, k, nested(k, get(foreign))),
		txn("nested, compare foreign key", onlyRoot, k, nested(foreign, put(k))),
		txn("nested twice, compare foreign key", onlyRoot, k, nested(k, nested(foreign))),
		unaryCase(services.KV_Txn_FullMethodName, "empty", allUsers, kv.Txn, &rpcpb.TxnRequest{}),
		unaryCase(services.KV_Compact_FullMethodName, "", onlyRoot, kv.Compact, &rpcpb.CompactionRequest{Revision: 2}),
		watchCase(services.NewWatchClient(m.conn), "own key", mineToo, "mine/k", ""),
		watchCase(services.NewWatchClient(m.conn), "own keys", mineToo, "mine/", "mine0"),
		watchCase(services.NewWatchClient(m.conn), "from an own key on", onlyRoot, "mine/k", "\x00"),
		watchCase(services.NewWatchClient(m.conn), "foreign key", onlyRoot, "k", ""),
	}
}

func (m *guardedMember) leaseCases() []permissionCase {
	c := services.NewLeaseClient(m.conn)
	own, foreign := m.lease("mine/leased"), m.lease("foreign")
	return []permissionCase{
		unaryCase(services.Lease_LeaseGrant_FullMethodName, "", allUsers, c.LeaseGrant, &rpcpb.LeaseGrantRequest{TTL: 600}),
		keepAliveCase(c, "own key", mineToo, own),
		keepAliveCase(c, "foreign key", onlyRoot, foreign),
		unaryCase(services.Lease_LeaseTimeToLive_FullMethodName, "without keys", allUsers, c.LeaseTimeToLive, &rpcpb.LeaseTimeToLiveRequest{ID: foreign}),
		unaryCase(services.Lease_LeaseTimeToLive_FullMethodName, "own key", mineToo, c.LeaseTimeToLive, &rpcpb.LeaseTimeToLiveRequest{ID: own, Keys: true}),
		unaryCase(services.Lease_LeaseTimeToLive_FullMethodName, "foreign key", onlyRoot, c.LeaseTimeToLive, &rpcpb.LeaseTimeToLiveRequest{ID: foreign, Keys: true}),
		unaryCase(services.Lease_LeaseLeases_FullMethodName, "with foreign keys", onlyRoot, c.LeaseLeases, &rpcpb.LeaseLeasesRequest{}),
		unaryCase(services.Lease_LeaseRevoke_FullMethodName, "own key", mineToo, c.LeaseRevoke, &rpcpb.LeaseRevokeRequest{ID: own}),
		unaryCase(services.Lease_LeaseRevoke_FullMethodName, "foreign key", onlyRoot, c.LeaseRevoke, &rpcpb.LeaseRevokeRequest{ID: foreign}),
	}
}

func (m *guardedMember) operatorCases() []permissionCase {
	c, mt := services.NewClusterClient(m.conn), services.NewMaintenanceClient(m.conn)
	h, d := healthpb.NewHealthClient(m.conn), services.NewDiagnosticsClient(m.conn)
	return []permissionCase{
		unaryCase(services.Cluster_MemberList_FullMethodName, "", allUsers, c.MemberList, &rpcpb.MemberListRequest{}),
		unaryCase(services.Cluster_MemberAdd_FullMethodName, "", onlyRoot, c.MemberAdd, &rpcpb.MemberAddRequest{}),
		unaryCase(services.Cluster_MemberRemove_FullMethodName, "", onlyRoot, c.MemberRemove, &rpcpb.MemberRemoveRequest{}),
		unaryCase(services.Cluster_MemberUpdate_FullMethodName, "", onlyRoot, c.MemberUpdate, &rpcpb.MemberUpdateRequest{}),
		unaryCase(services.Cluster_MemberPromote_FullMethodName, "", onlyRoot, c.MemberPromote, &rpcpb.MemberPromoteRequest{}),
		unaryCase(services.History_Times_FullMethodName, "", allUsers, services.NewHistoryClient(m.conn).Times, &coorddpb.TimesRequest{}),
		unaryCase(services.History_RevisionAt_FullMethodName, "", allUsers, services.NewHistoryClient(m.conn).RevisionAt, &coorddpb.RevisionAtRequest{}),
		unaryCase(services.Owners_Set_FullMethodName, "", onlyRoot, services.NewOwnersClient(m.conn).Set, &coorddpb.SetOwnerRequest{}),
		unaryCase(services.Owners_List_FullMethodName, "", allUsers, services.NewOwnersClient(m.conn).List, &coorddpb.ListOwnersRequest{}),
		unaryCase(services.Credentials_Get_FullMethodName, "", onlyRoot, services.NewCredentialsClient(m.conn).Get, &coorddpb.GenerationRequest{User: "root"}),
		unaryCase(services.Credentials_Issue_FullMethodName, "", onlyRoot, services.NewCredentialsClient(m.conn).Issue, &coorddpb.GenerationRequest{User: "root"}),
		unaryCase(services.Credentials_Revoke_FullMethodName, "", onlyRoot, services.NewCredentialsClient(m.conn).Revoke, &coorddpb.RevokeGenerationRequest{User: "root"}),
		unaryCase(services.Quotas_Set_FullMethodName, "", onlyRoot, services.NewQuotasClient(m.conn).Set, &coorddpb.SetQuotaRequest{}),
		unaryCase(services.Quotas_Delete_FullMethodName, "", onlyRoot, services.NewQuotasClient(m.conn).Delete, &coorddpb.DeleteQuotaRequest{}),
		unaryCase(services.Quotas_List_FullMethodName, "", allUsers, services.NewQuotasClient(m.conn).List, &coorddpb.ListQuotasRequest{}),
		unaryCase(services.Diagnostics_Describe_FullMethodName, "", allUsers, d.Describe, &coorddpb.DescribeRequest{}),
		unaryCase(services.Diagnostics_Activity_FullMethodName, "", onlyRoot, d.Activity, &coorddpb.ActivityRequest{DurationMs: 1}),
		unaryCase(services.Maintenance_Status_FullMethodName, "", allUsers, mt.Status, &rpcpb.StatusRequest{}),
		unaryCase(services.Maintenance_Alarm_FullMethodName, "list", allUsers, mt.Alarm, &rpcpb.AlarmRequest{}),
		unaryCase(services.Maintenance_Alarm_FullMethodName, "raise", onlyRoot, mt.Alarm, &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE}),
		unaryCase(services.Maintenance_Alarm_FullMethodName, "clear", onlyRoot, mt.Alarm, &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_DEACTIVATE}),
		unaryCase(services.Maintenance_Defragment_FullMethodName, "", onlyRoot, mt.Defragment, &rpcpb.DefragmentRequest{}),
		unaryCase(services.Maintenance_Hash_FullMethodName, "", onlyRoot, mt.Hash, &rpcpb.HashRequest{}),
		unaryCase(services.Maintenance_HashKV_FullMethodName, "", onlyRoot, mt.HashKV, &rpcpb.HashKVRequest{}),
		streamCase(services.Maintenance_Snapshot_FullMethodName, "", onlyRoot, mt.Snapshot, &rpcpb.SnapshotRequest{}),
		unaryCase(services.Maintenance_MoveLeader_FullMethodName, "", onlyRoot, mt.MoveLeader, &rpcpb.MoveLeaderRequest{TargetID: m.node.ID()}),
		unaryCase(services.Maintenance_Downgrade_FullMethodName, "", onlyRoot, mt.Downgrade, &rpcpb.DowngradeRequest{}),
		unaryCase(services.Calls_Begin_FullMethodName, "", everybody, services.NewCallsClient(m.conn).Begin, &coorddpb.BeginRequest{}),
		{services.Calls_Batch_FullMethodName, "", everybody, func(ctx context.Context) error {
			_, err := openBatch(ctx, m.conn)
			return err
		}},
		unaryCase(healthpb.Health_Check_FullMethodName, "", everybody, h.Check, &healthpb.HealthCheckRequest{}),
		unaryCase(healthpb.Health_List_FullMethodName, "", everybody, h.List, &healthpb.HealthListRequest{}),
		streamCase(healthpb.Health_Watch_FullMethodName, "", everybody, h.Watch, &healthpb.HealthCheckRequest{}),
		{reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName, "", everybody, func(ctx context.Context) error {
			_, err := describeService(ctx, m.conn, "etcdserverpb.KV")
			return err
		}},
		{alphapb.ServerReflection_ServerReflectionInfo_FullMethodName, "", everybody, func(ctx context.Context) error {
			_, err := describeService(ctx, alphaConn{m.conn}, "etcdserverpb.KV")
			return err
		}},
	}
}

func (m *guardedMember) lockCases() []permissionCase {
	l, e := services.NewLockClient(m.conn), services.NewElectionClient(m.conn)
	nl, ne := services.NewLocksClient(m.conn), services.NewElectionsClient(m.conn)
	var cases []permissionCase
	for name, who := range map[string]allowed{"mine/q": mineToo, "q": onlyRoot} {
		q := []byte(name)
		leader := &electionpb.LeaderKey{Name: q, Key: []byte(name + "/1"), Rev: 1, Lease: 1}
		cases = append(cases,
			unaryCase(services.Lock_Lock_FullMethodName, name, who, l.Lock, &lockpb.LockRequest{Name: q, Try: true}),
			unaryCase(services.Lock_Unlock_FullMethodName, name, who, l.Unlock, &lockpb.UnlockRequest{Key: leader.Key}),
			unaryCase(services.Election_Campaign_FullMethodName, name, who, e.Campaign, &electionpb.CampaignRequest{Name: q, Try: true}),
			unaryCase(services.Election_Proclaim_FullMethodName, name, who, e.Proclaim, &electionpb.ProclaimRequest{Leader: leader}),
			unaryCase(services.Election_Leader_FullMethodName, name, who, e.Leader, &electionpb.LeaderRequest{Name: q}),
			streamCase(services.Election_Observe_FullMethodName, name, who, e.Observe, &electionpb.LeaderRequest{Name: q}),
			unaryCase(services.Election_Resign_FullMethodName, name, who, e.Resign, &electionpb.ResignRequest{Leader: leader}),
			streamCase(services.Locks_Hold_FullMethodName, name, who, nl.Hold, &coorddpb.HoldRequest{Name: q, Try: true}),
			streamCase(services.Locks_Hold_FullMethodName, name+", by key", who, nl.Hold, &coorddpb.HoldRequest{Key: leader.Key}),
			unaryCase(services.Locks_List_FullMethodName, name, who, nl.List, &coorddpb.ListLocksRequest{Name: q}),
			streamCase(services.Elections_Observe_FullMethodName, name, who, ne.Observe, &coorddpb.ObserveRequest{Name: q}),
		)
	}
	return cases
}

// userCases ends with the call that disables authentication.
func (m *guardedMember) userCases() []permissionCase {
	a := services.NewAuthClient(m.conn)
	return []permissionCase{
		unaryCase(services.Auth_AuthStatus_FullMethodName, "", everybody, a.AuthStatus, &rpcpb.AuthStatusRequest{}),
		unaryCase(services.Auth_Authenticate_FullMethodName, "", everybody, a.Authenticate, &rpcpb.AuthenticateRequest{Name: "mine"}),
		unaryCase(services.Auth_AuthEnable_FullMethodName, "", onlyRoot, a.AuthEnable, &rpcpb.AuthEnableRequest{}),
		unaryCase(services.Auth_UserAdd_FullMethodName, "", onlyRoot, a.UserAdd, &rpcpb.AuthUserAddRequest{Name: "new"}),
		unaryCase(services.Auth_UserGet_FullMethodName, "oneself", mineToo, a.UserGet, &rpcpb.AuthUserGetRequest{Name: "mine"}),
		unaryCase(services.Auth_UserGet_FullMethodName, "another", onlyRoot, a.UserGet, &rpcpb.AuthUserGetRequest{Name: auth.Root}),
		unaryCase(services.Auth_UserGet_FullMethodName, "unknown", onlyRoot, a.UserGet, &rpcpb.AuthUserGetRequest{Name: "nobody"}),
		unaryCase(services.Auth_UserList_FullMethodName, "", onlyRoot, a.UserList, &rpcpb.AuthUserListRequest{}),
		unaryCase(services.Auth_UserChangePassword_FullMethodName, "", onlyRoot, a.UserChangePassword, &rpcpb.AuthUserChangePasswordRequest{Name: "mine"}),
		unaryCase(services.Auth_RoleAdd_FullMethodName, "", onlyRoot, a.RoleAdd, &rpcpb.AuthRoleAddRequest{Name: "new"}),
		unaryCase(services.Auth_RoleGet_FullMethodName, "own", mineToo, a.RoleGet, &rpcpb.AuthRoleGetRequest{Role: "mine"}),
		unaryCase(services.Auth_RoleGet_FullMethodName, "foreign", onlyRoot, a.RoleGet, &rpcpb.AuthRoleGetRequest{Role: "new"}),
		unaryCase(services.Auth_RoleList_FullMethodName, "", onlyRoot, a.RoleList, &rpcpb.AuthRoleListRequest{}),
		unaryCase(services.Auth_UserGrantRole_FullMethodName, "", onlyRoot, a.UserGrantRole, &rpcpb.AuthUserGrantRoleRequest{User: "new", Role: auth.Root}),
		unaryCase(services.Auth_UserRevokeRole_FullMethodName, "", onlyRoot, a.UserRevokeRole, &rpcpb.AuthUserRevokeRoleRequest{Name: "new", Role: auth.Root}),
		unaryCase(services.Auth_RoleGrantPermission_FullMethodName, "", onlyRoot, a.RoleGrantPermission, &rpcpb.AuthRoleGrantPermissionRequest{Name: "new", Perm: &authpb.Permission{Key: []byte("k")}}),
		unaryCase(services.Auth_RoleRevokePermission_FullMethodName, "", onlyRoot, a.RoleRevokePermission, &rpcpb.AuthRoleRevokePermissionRequest{Role: "new", Key: []byte("k")}),
		unaryCase(services.Auth_RoleDelete_FullMethodName, "", onlyRoot, a.RoleDelete, &rpcpb.AuthRoleDeleteRequest{Role: "new"}),
		unaryCase(services.Auth_UserDelete_FullMethodName, "", onlyRoot, a.UserDelete, &rpcpb.AuthUserDeleteRequest{Name: "new"}),
		unaryCase(services.Auth_AuthDisable_FullMethodName, "", onlyRoot, a.AuthDisable, &rpcpb.AuthDisableRequest{}),
	}
}

// refusals are the errors that are due to permissions.
var refusals = []error{errs.ErrUserEmpty, errs.ErrInvalidAuthToken, errs.ErrPermissionDenied, errs.ErrAuthOldRevision}

// refusal returns the error in refusals whose text err contains, or nil. The codes of the services Lock
// and Election, and the reasons of watchers, have another form than other errors.
func refusal(err error) error {
	for _, r := range refusals {
		if err != nil && strings.Contains(err.Error(), r.Error()) {
			return r
		}
	}
	return nil
}

// TestPermissions makes every call of every service with all kinds of callers, over gRPC, in batches, and as JSON
// over HTTP.
func TestPermissions(t *testing.T) {
	t.Run("gRPC", func(t *testing.T) { testPermissions(t, serveGuarded(t)) })
	t.Run("batched", func(t *testing.T) {
		m := serveGuarded(t)
		m.conn = batchConn{m.conn}
		testPermissions(t, m)
	})
	t.Run("with ids", func(t *testing.T) {
		m := serveGuarded(t)
		m.conn = idConn{m.conn}
		testPermissions(t, m)
	})
	t.Run("JSON", func(t *testing.T) {
		m := serveGuarded(t)
		c := dialJSON(t, m.Services)
		m.conn = c
		testPermissions(t, m, c.keyCases()...)
	})
}

func testPermissions(t *testing.T, m *guardedMember, cases ...permissionCase) {
	for _, more := range []func() []permissionCase{m.keyCases, m.leaseCases, m.operatorCases, m.lockCases, m.userCases} {
		cases = append(cases, more()...)
	}
	tested := map[string]bool{}
	for _, c := range cases {
		tested[c.method] = true
		for _, caller := range []struct {
			name, token string
			from        allowed // the first value of allowed that includes the caller
			refusal     error
		}{
			{"without token", "", everybody, errs.ErrUserEmpty},
			{"with a wrong token", "unknown", everybody, errs.ErrInvalidAuthToken},
			{"user without permissions", "other", allUsers, errs.ErrPermissionDenied},
			{"user with permissions", "mine", mineToo, errs.ErrPermissionDenied},
			{"root", auth.Root, onlyRoot, nil},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			if caller.token != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, "token", caller.token)
			}
			want := caller.refusal
			if c.who >= caller.from {
				want = nil
			}
			err := c.call(ctx)
			if errors.Is(err, errNoPath) {
				cancel()
				continue
			}
			if refusal(err) != want || ctx.Err() != nil {
				t.Errorf("%s (%s) %s: got %v, want %v", c.method, c.name, caller.name, err, want)
			}
			cancel()
		}
	}
	for service, info := range m.server.GetServiceInfo() {
		for _, method := range info.Methods {
			name := "/" + service + "/" + method.Name
			if kv := "/" + services.KV_ServiceDesc.ServiceName + "/" + method.Name; service == services.Calls_ServiceDesc.ServiceName && tested[kv] {
				name = kv // see idConn
			}
			if methodOf(name).Need == 0 {
				t.Errorf("%s has no row in package methods", name)
			}
			if !tested[name] {
				t.Errorf("%s: the permissions are not tested", name)
			}
		}
	}
}
