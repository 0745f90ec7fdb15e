package interchange

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	etcd "go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/prometheus/client_golang/prometheus"
)

// limit is the time for a whole test. It is only reached if something hangs.
const limit = 5 * time.Minute

// password is that of the user root after fill.
const password = "secret"

// startCoordd starts a member of coordd with a data directory, and returns a client of user root if
// password is set.
func startCoordd(t *testing.T, dir, password string) *clientv3.Client {
	t.Helper()
	cfg := embed.NewTestConfig(dir)
	cfg.Heartbeat, cfg.ElectionTimeout = 10*cfg.Heartbeat, 10*cfg.ElectionTimeout
	metrics := prometheus.NewRegistry()
	cfg.Registerer = metrics
	node, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if err := node.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, limit, func() error { // etcd must read the newest format
		for _, f := range must.Get(metrics.Gather())(t) {
			if f.GetName() == "coordd_format_level" && f.Metric[0].Gauge.GetValue() == float64(member.MaxLevel) {
				return nil
			}
		}
		return errors.New("the format level was not raised")
	})
	return connect(t, clientv3.Config{Endpoints: []string{"http://m:2379"}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(node.Dialer())}}, password)
}

// startEtcd is startCoordd for etcd.
func startEtcd(t *testing.T, dir, password string) *clientv3.Client {
	t.Helper()
	cfg := etcd.NewConfig()
	cfg.Dir, cfg.LogLevel, cfg.LogOutputs = dir, "error", []string{"stderr"}
	any, err := url.Parse("http://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.ListenClientUrls, cfg.ListenPeerUrls, cfg.AdvertiseClientUrls = []url.URL{*any}, []url.URL{*any}, []url.URL{*any}
	e, err := etcd.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	select {
	case <-e.Server.ReadyNotify():
	case err := <-e.Err():
		t.Fatal(err)
	case <-time.After(limit):
		t.Fatal("etcd is not ready")
	}
	return connect(t, clientv3.Config{Endpoints: []string{"http://" + e.Clients[0].Addr().String()}}, password)
}

func connect(t *testing.T, cfg clientv3.Config, password string) *clientv3.Client {
	t.Helper()
	cfg.Logger, cfg.Context = zap.NewNop(), context.WithValue(t.Context(), configKey{}, cfg)
	if password != "" {
		cfg.Username, cfg.Password = "root", password
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the connection may be gone already
	return c
}

type configKey struct{}

// again returns another client of the same server, for user root.
func again(t *testing.T, c *clientv3.Client) *clientv3.Client {
	t.Helper()
	return connect(t, c.Ctx().Value(configKey{}).(clientv3.Config), password)
}

// contents are what the tests compare.
type contents struct {
	keys   []string
	leased clientv3.LeaseID
	users  []string
	roles  []string
	rev    int64
}

// fill writes data of all kinds, and enables authentication last.
func fill(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	for _, k := range []string{"a", "b", "c", "a", "b", "a"} {
		must.Get(c.Put(ctx, k, "value of "+k))(t)
	}
	must.Get(c.Delete(ctx, "c"))(t)
	must.Get(c.Txn(ctx).Then(clientv3.OpPut("x", "1"), clientv3.OpPut("y", "2"), clientv3.OpDelete("b")).Commit())(t)
	l := must.Get(c.Grant(ctx, 5000))(t)
	must.Get(c.Put(ctx, "leased", "v", clientv3.WithLease(l.ID)))(t)
	must.Get(c.UserAdd(ctx, "root", password))(t)
	must.Get(c.UserAdd(ctx, "alice", "alice's"))(t)
	must.Get(c.RoleAdd(ctx, "root"))(t)
	must.Get(c.RoleAdd(ctx, "reader"))(t)
	must.Get(c.RoleGrantPermission(ctx, "reader", "a", "b", clientv3.PermissionType(clientv3.PermRead)))(t)
	must.Get(c.UserGrantRole(ctx, "root", "root"))(t)
	must.Get(c.UserGrantRole(ctx, "alice", "reader"))(t)
	raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 77, Alarm: pb.AlarmType_CORRUPT}
	must.Get(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, raise))(t)
	must.Get(c.AuthEnable(ctx))(t)
}

// read returns the contents of a server.
func read(t *testing.T, c *clientv3.Client) contents {
	t.Helper()
	ctx := t.Context()
	got := contents{}
	all := must.Get(c.Get(ctx, "", clientv3.WithPrefix()))(t)
	got.rev = all.Header.Revision
	for _, kv := range all.Kvs {
		got.keys = append(got.keys, kv.String())
	}
	leases := must.Get(c.Leases(ctx))(t).Leases
	if len(leases) != 1 {
		t.Fatalf("leases %v", leases)
	}
	got.leased = leases[0].ID
	l := must.Get(c.TimeToLive(ctx, got.leased, clientv3.WithAttachedKeys()))(t)
	if l.GrantedTTL != 5000 || len(l.Keys) != 1 || string(l.Keys[0]) != "leased" {
		t.Errorf("the lease is %+v", l)
	}
	got.users = must.Get(c.UserList(ctx))(t).Users
	for _, name := range must.Get(c.RoleList(ctx))(t).Roles {
		got.roles = append(got.roles, fmt.Sprint(name, must.Get(c.RoleGet(ctx, name))(t).Perm))
	}
	alarms := must.Get(c.AlarmList(ctx))(t).Alarms
	if len(alarms) != 1 || alarms[0].MemberID != 77 || alarms[0].Alarm != pb.AlarmType_CORRUPT {
		t.Errorf("alarms %v", alarms)
	}
	return got
}

// save writes a snapshot to a file and returns its name.
func save(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	s := must.Get(c.Snapshot(t.Context()))(t)
	path := filepath.Join(t.TempDir(), "backup.db")
	f := must.Get(os.Create(path))(t)
	_, err := io.Copy(f, s)
	if err := errors.Join(err, s.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// compare checks that a restored server has the contents that want describes, and accepts writes.
func compare(t *testing.T, c *clientv3.Client, want contents, sameRevision bool) {
	t.Helper()
	got := read(t, c)
	if !slices.Equal(got.keys, want.keys) || got.leased != want.leased || !slices.Equal(got.users, want.users) || !slices.Equal(got.roles, want.roles) {
		t.Errorf("restored %+v, want %+v", got, want)
	}
	if sameRevision != (got.rev == want.rev) || got.rev < want.rev {
		t.Errorf("revision %d after %d", got.rev, want.rev)
	}
	if _, err := c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{MemberID: 77, Alarm: pb.AlarmType_CORRUPT}); err != nil {
		t.Fatal(err)
	}
	put := must.Get(c.Put(t.Context(), "new", "v"))(t)
	if put.Header.Revision != got.rev+1 {
		t.Errorf("revision %d after %d", put.Header.Revision, got.rev)
	}
	must.Get(c.Revoke(t.Context(), want.leased))(t)
	if n := must.Get(c.Get(t.Context(), "leased"))(t).Count; n != 0 {
		t.Error("the key of a revoked lease remains")
	}
}
