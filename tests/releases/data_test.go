package releases

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/tests/cluster"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// compacted is the revision at which fill compacts.
const compacted = 20

// fill writes keys with a history, and leases.
func fill(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	for i := range 60 {
		must.Get(c.Put(ctx, fmt.Sprintf("key\xff%d", i%17), strings.Repeat("v\x00", 100*i)))(t)
		if i%7 == 0 {
			lease := must.Get(c.Grant(ctx, int64(3600+i)))(t).ID
			must.Get(c.Txn(ctx).Then(clientv3.OpDelete(fmt.Sprintf("key\xff%d", i%5)), clientv3.OpPut(fmt.Sprint("leased", i), "", clientv3.WithLease(lease))).Commit())(t)
		}
	}
	must.Get(c.Compact(ctx, compacted))(t)
}

// contents returns the keys, leases, users and roles as sorted lines. With history set, they include
// the keys at each revision.
func contents(t *testing.T, c *clientv3.Client, history bool) (lines []string) {
	t.Helper()
	ctx := t.Context()
	add := func(v ...any) { lines = append(lines, fmt.Sprintln(v...)) }
	now := must.Get(c.Get(ctx, "", clientv3.WithPrefix()))(t)
	add("keys", pairs(now.Kvs))
	for rev := int64(compacted - 1); history && rev <= now.Header.Revision; rev++ {
		if then, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(rev)); rev < compacted {
			add("revision", rev, err)
		} else {
			add("revision", rev, pairs(must.Get(then, err)(t).Kvs))
		}
	}
	for _, l := range must.Get(c.Leases(ctx))(t).Leases {
		ttl := must.Get(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t)
		add("lease", l.ID, ttl.GrantedTTL, ttl.Keys)
	}
	if c.Username != "" {
		add("authentication", must.Get(c.AuthStatus(ctx))(t).Enabled)
		for _, name := range must.Get(c.UserList(ctx))(t).Users {
			add("user", name, must.Get(c.UserGet(ctx, name))(t).Roles)
			for _, p := range must.Get(c.RoleGet(ctx, name))(t).Perm {
				add("role", name, p.PermType, p.Key, p.RangeEnd)
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// pairs describes pairs with all their fields. Unlike the text of a protobuf message, the result is the
// same in each build, so it can be stored.
func pairs(kvs []*mvccpb.KeyValue) (all []string) {
	for _, kv := range kvs {
		all = append(all, fmt.Sprintf("%q=%.8x:%d,%d,%d,%x", kv.Key, sha256.Sum256(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	return all
}

func wantSame(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("missing: %.300q\nunexpected: %.300q", without(want, got), without(got, want))
	}
}

// without returns the lines of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
}

// originOf returns the origin in the data file of a stopped member.
func originOf(t *testing.T, m *cluster.Member) uint64 {
	t.Helper()
	data := must.Get(apply.Open(datadir.Dir{Root: m.Dir}.Data(), apply.Options{Backend: backend.Options{ReadOnly: true}}))(t)
	defer data.Close()
	return data.Members.Origin()
}

// Names in the folder of a release's data, beside the data directories of its three members.
const (
	snapshotFile = "snapshot"
	answersFile  = "answers.json"
)

// answers are the results of contents, as the release itself has answered.
type answers struct{ Snapshot, Directories []string }

// user returns the name with which clients log in, or "" without authentication.
func (r *release) user() string {
	if r.number == "0.1" {
		return ""
	}
	return "root"
}

// storedIn moves the data directory of a member to a folder that is stored. The data contain the
// addresses of the members, and no port is free on every machine. So the member uses a Unix socket
// with a path relative to the folder sockets.
func storedIn(dir, sockets string) func(*cluster.Member) {
	return func(m *cluster.Member) {
		m.Dir, m.PeerURL = filepath.Join(dir, m.Name), "unix://"+m.Name+":2380"
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			cmd.Dir = sockets
			return func() {}, nil
		}
	}
}

// store saves a folder in testdata.
func store(t *testing.T, name, dir string) {
	run(t, "tar", "-czf", filepath.Join("testdata", name+".tar.gz"), "-C", dir, "--sparse", "--numeric-owner", ".")
}

// unpack reverses store.
func unpack(t *testing.T, name, dir string) {
	run(t, "tar", "-xzf", filepath.Join("testdata", name+".tar.gz"), "-C", dir, "--no-same-owner", "--touch")
}

// clusterIn prepares three members whose data directories are in a folder.
func clusterIn(t *testing.T, dir string) *cluster.Cluster {
	return cluster.PrepareWith(t, 3, storedIn(dir, t.TempDir()), often, "--bcrypt-cost=4")
}

// write runs the release on a cluster from clusterIn, and adds a snapshot and the answers to its
// folder. One member stops cleanly. The others are killed, with writes that only their WALs have.
func (r *release) write(t *testing.T, c *cluster.Cluster, dir string) {
	old := r.program(t)
	for _, m := range c.Members {
		m.Use(old, "--backend-batch-interval=1h")
	}
	c.Start(t)
	awaitLevel(t, nil, r.level, c.Members...)
	fill(t, c.Etcd(t))
	save := []string{"snapshot", "save", filepath.Join(dir, snapshotFile), "--endpoints", c.Members[0].ClientURL}
	if r.user() != "" {
		addUsers(t, c.Etcd(t, 0))
		save = append(save, "--user", "root:"+password)
	}
	client := connect(t, nil, r.user(), c.Members[0].ClientURL)
	a := answers{Snapshot: contents(t, client, false)}
	run(t, old, save...)
	must.Get(client.Put(t.Context(), "only in the WAL", "v"))(t)
	a.Directories = contents(t, client, true)
	c.Members[0].Stop()
	c.Kill()
	must.OK(t, os.WriteFile(filepath.Join(dir, answersFile), must.Get(json.Marshal(a))(t), 0o600))
}

// provide fills the folder of a cluster from clusterIn with the data of the release.
func (r *release) provide(t *testing.T, c *cluster.Cluster, dir string) (a answers) {
	if *rewrite {
		r.write(t, c, dir)
		store(t, r.number, dir)
	} else {
		unpack(t, r.number, dir)
	}
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(dir, answersFile)))(t), &a))
	return a
}

func TestOldDataOpenWhole(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.number, func(t *testing.T) {
			t.Parallel()
			opensWhole(t, r)
		})
	}
}

func opensWhole(t *testing.T, r *release) {
	dir := t.TempDir()
	c := clusterIn(t, dir)
	want := r.provide(t, c, dir)
	before := originOf(t, c.Members[0])

	for _, m := range c.Members {
		m.Use(cluster.Program(t))
	}
	c.Start(t)
	awaitLevel(t, nil, newest, c.Members...)
	for _, m := range c.Members {
		wantSame(t, contents(t, connect(t, nil, r.user(), m.ClientURL), true), want.Directories)
	}
	must.Get(connect(t, nil, r.user(), c.Endpoints()...).Put(t.Context(), "new", "v"))(t)
	c.Kill()
	for _, m := range c.Members {
		if got := originOf(t, m); got == 0 || got != originOf(t, c.Members[0]) || before != 0 && got != before {
			t.Errorf("%s has the origin %x; before the upgrade, it was %x", m.Name, got, before)
		}
	}

	snapshot := filepath.Join(dir, snapshotFile)
	run(t, cluster.Program(t), "snapshot", "verify", snapshot)
	m := restored(t, snapshot)
	m.Restart(t)
	wantSame(t, contents(t, connect(t, nil, r.user(), m.ClientURL), false), want.Snapshot)
}
