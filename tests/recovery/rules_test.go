package recovery

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/recovery/etcddata"
	"github.com/coordd/coordd/tests/cluster"
)

// Entries for which coordd has other rules, and which random histories lack.
func TestRulesOfEtcd(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		e, ctx := r.member(t, "e1"), t.Context()
		e.Restart(t)
		kill := holdDataFile(t, e)
		c := connect(t, e.ClientURL)
		must.Get(c.Txn(ctx).Then(clientv3.OpPut("k", "v"), clientv3.OpGet("k", clientv3.WithRev(-1))).Commit())(t)
		must.Get(c.UserAdd(ctx, strings.Repeat("u", 2000), "one"))(t)
		must.Get(c.RoleAdd(ctx, strings.Repeat("r", 2000)))(t)
		must.Get(c.UserAdd(ctx, "ann", "one"))(t)
		must.Get(c.RoleAdd(ctx, "r"))(t)
		must.Get(c.UserGrantRole(ctx, "ann", "r"))(t)
		for _, end := range []string{"", "b", "b"} { // etcd stores both copies
			must.Get(c.RoleGrantPermission(ctx, "r", "a", end, clientv3.PermissionType(clientv3.PermWrite)))(t)
		}
		enableAuth(t, e)
		outdated := dial(t, e).as(ctx, "ann", "one")
		c = login(t, c, "root", "secret")
		must.Get(c.UserChangePassword(ctx, "ann", "two"))(t)
		// etcd 3.5 can deny root for a moment after such a change. No replay could repeat that, so wait with reads,
		// which are not in the log. The token of c remains outdated.
		reader := dial(t, e)
		root := reader.as(ctx, "root", "secret")
		cluster.Eventually(t, limit, func() error {
			_, err := reader.Range(root, &pb.RangeRequest{Key: []byte("k")})
			return err
		})
		cluster.Eventually(t, limit, func() error {
			_, err := c.Put(ctx, "expires", "", clientv3.WithLease(must.Get(c.Grant(ctx, 1))(t).ID))
			return err
		})
		cluster.Eventually(t, limit, func() error {
			if len(must.Get(c.Leases(ctx))(t).Leases) > 0 {
				return errors.New("the lease has not expired")
			}
			return nil
		})
		want := contentsOf(t, e, 0, 0)
		kill()

		m := cluster.NewMember(t, "new", r.flags...)
		run(t, append([]string{"import", "--from", e.Dir}, founder(m)...)...)
		m.Restart(t)
		want.check(t, m)
		raw, put := dial(t, m), &pb.PutRequest{Key: []byte("a1")}
		if _, err := raw.Put(outdated, put); err == nil {
			t.Error("a token for the old password is accepted")
		}
		must.Get(raw.Put(raw.as(ctx, "ann", "two"), put))(t)
		must.Get(login(t, connect(t, m.ClientURL), "root", "secret").RoleRevokePermission(ctx, "r", "a", "b"))(t)
		if _, err := raw.Put(raw.as(ctx, "ann", "two"), put); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a write after the revoke returns %v", err)
		}
	})
}

// If the outcome of an entry depends on the patch release, the data are refused until etcd has stored it.
func TestUndecidedEntry(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		e := r.member(t, "e1")
		e.Restart(t)
		must.Get(connect(t, e.ClientURL).UserAdd(t.Context(), "ann", "one"))(t)
		enableAuth(t, e)
		kill := holdDataFile(t, e)
		c := dial(t, e)
		_, _ = c.Txn(c.as(t.Context(), "ann", "one"), &pb.TxnRequest{Success: []*pb.RequestOp{nestedOp(&pb.PutRequest{Key: []byte("k")})}})
		want := contentsOf(t, e, 0, 0)
		kill()
		if r.version != "3.7" {
			refused(t, []string{"some releases of etcd " + r.version, "SIGTERM"}, "import", "--from", e.Dir, "--data-dir", t.TempDir())
			if _, err := etcddata.OpenEtcd(datadir.Dir{Root: e.Dir}); err == nil {
				t.Fatal("a takeover would begin")
			}
			e.Restart(t)
			e.Stop()
		}
		if got := contentsOf(t, created(t, "import", "--from", e.Dir), 0, 0); got.Revision != want.Revision {
			t.Errorf("revision %d, want %d", got.Revision, want.Revision)
		}
	})
}

func TestUnsupportedData(t *testing.T) {
	e := startEtcd(t, 1, nil)[0]
	self := uint64(e.Server.MemberID())
	e.Server.Backend().ForceCommit()
	changed := func(change func(meta, cluster *bbolt.Bucket) error) datadir.Dir {
		d := datadir.Dir{Root: e.killed(t)}
		db := must.Get(bbolt.Open(d.Data(), 0o600, nil))(t)
		err := db.Update(func(tx *bbolt.Tx) error { return change(tx.Bucket([]byte("meta")), tx.Bucket([]byte("cluster"))) })
		must.Get(0, errors.Join(err, db.Close()))(t)
		return d
	}
	old := changed(func(meta, cluster *bbolt.Bucket) error {
		return errors.Join(meta.Delete([]byte("term")), meta.Delete([]byte("storageVersion")), cluster.Put([]byte("clusterVersion"), []byte("3.4.0")))
	})
	refused(t, []string{"etcd 3.4", "snapshot save"}, "import", "--from", old.Root, "--data-dir", t.TempDir())
	run(t, "snapshot", "restore", old.Data(), "--skip-hash-check", "--data-dir", t.TempDir())

	newer := changed(func(meta, _ *bbolt.Bucket) error { return meta.Put([]byte("storageVersion"), []byte("3.10.0")) })
	refused(t, []string{"3.10.0", "newer release"}, "import", "--from", newer.Root, "--data-dir", t.TempDir())
	refused(t, []string{"3.10.0", "newer release"}, "snapshot", "restore", newer.Data(), "--skip-hash-check", "--data-dir", t.TempDir())

	must.Get(e.Server.Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT}))(t)
	e.Server.Backend().ForceCommit()
	refused(t, []string{"CORRUPT for member 0 "}, "import", "--from", e.killed(t), "--data-dir", t.TempDir())
	must.Get(e.Server.Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: self, Alarm: pb.AlarmType_CORRUPT}))(t)
	e.Server.Stop()
	refused(t, []string{"CORRUPT", "replace this member"}, "import", "--from", e.dir, "--data-dir", t.TempDir())
}

// The keys are counted in etcd's snapshot and in its WAL.
func TestKeysOfVersion2(t *testing.T) {
	testenv.SkipLong(t)
	for _, snapshots := range []string{"--snapshot-count=2", "--snapshot-count=1000"} {
		e := release{version: "3.5"}.member(t, "e1", "--enable-v2", snapshots)
		e.Restart(t)
		for range 3 {
			must.Get(http.PostForm(e.ClientURL+"/v2/keys/queue", url.Values{"value": {"v"}}))(t).Body.Close()
			put := must.Get(http.NewRequest(http.MethodPut, e.ClientURL+"/v2/keys/same?value=v", nil))(t)
			must.Get(http.DefaultClient.Do(put))(t).Body.Close()
		}
		e.Stop()
		out := run(t, "import", "--from", e.Dir, "--data-dir", t.TempDir())
		if !strings.Contains(out, "API version 2") || !strings.Contains(out, "up to 4)") {
			t.Errorf("%s: no warning of 4 keys in %q", snapshots, out)
		}
	}
}

// A directory from before a restore has the same ids as one from after it, and may have a higher term.
func TestImportDiverged(t *testing.T) {
	e, backup := release{version: "3.6"}.member(t, "e1"), filepath.Join(t.TempDir(), "old")
	e.Restart(t)
	snapshot := save(t, e)
	e.Stop()
	e.Restart(t)
	for range 10 {
		must.Get(connect(t, e.ClientURL).Put(t.Context(), "k", "old"))(t)
	}
	e.Stop()
	must.Get(0, os.Rename(e.Dir, backup))(t)
	if r := cluster.RunCommand(t, limit, testenv.Etcd(t, "3.6", "etcdutl"), append([]string{"snapshot", "restore", snapshot}, founder(e)...)...); r.Code != 0 {
		t.Fatalf("etcdutl: %+v", r)
	}
	e.Restart(t)
	must.Get(connect(t, e.ClientURL).RoleAdd(t.Context(), "new"))(t)
	e.Stop()
	refused(t, []string{"committed different entries"}, "import", "--from", e.Dir+","+backup, "--data-dir", t.TempDir())
}
