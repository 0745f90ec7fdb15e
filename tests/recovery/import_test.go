package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

func TestMain(m *testing.M) {
	faults.Become()
	cluster.MainWithEtcd(m)
}

// limit is the time limit for commands and calls, which only one that hangs reaches.
const limit = 2 * time.Minute

// run runs a command that must succeed, and returns its output.
func run(t *testing.T, args ...string) string {
	t.Helper()
	r := cluster.Run(t, limit, args...)
	if r.Code != 0 {
		t.Fatalf("coordd %s: exit code %d\n%s%s", strings.Join(args, " "), r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// rebuild makes a cluster of one from the files of a stopped member.
func rebuild(t *testing.T, m *cluster.Member, flags ...string) {
	t.Helper()
	run(t, slices.Concat([]string{"rebuild", "--yes", "--on", m.Name}, flags, []string{"--"}, m.Args())...)
}

// refused runs a command that must fail with an error that contains all texts.
func refused(t *testing.T, texts []string, args ...string) {
	t.Helper()
	r := cluster.Run(t, limit, args...)
	for _, text := range texts {
		if r.Code == 0 || !strings.Contains(r.Stderr, text) {
			t.Errorf("coordd %s: exit code %d and error %q, want %q", strings.Join(args, " "), r.Code, r.Stderr, text)
		}
	}
}

// TestImport imports the data of a killed member of etcd, whose latest writes are only in its WAL. The
// new member has the same keys with all versions, and the same leases, users and roles.
func TestImport(t *testing.T) {
	e := startEtcd(t, 1, nil)[0]
	seed := testenv.SeedOr(t, 0)
	r := rand.New(rand.NewPCG(seed, 0))
	writeRandom(t, e.client, r, 200)
	rev := must.Get(e.client.Get(t.Context(), "x"))(t).Header.Revision
	must.Get(e.client.Compact(t.Context(), rev/2))(t) // etcd now writes its data file
	writeRandom(t, e.client, r, 200)
	must.Get(e.client.MemberAddAsLearner(t.Context(), []string{"http://127.0.0.1:1"}))(t)
	writeUsers(t, e.client)

	m := cluster.NewMember(t, "m1")
	out := run(t, "import", "--from", e.killed(t), "--data-dir", m.Dir, "--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL)
	t.Log(out)
	m.Restart(t)
	compare(t, e.client, connect(t, m.ClientURL))
}

// writeRandom writes transactions, and grants and revokes leases.
func writeRandom(t *testing.T, c *clientv3.Client, r *rand.Rand, n int) {
	t.Helper()
	key := func() string { return fmt.Sprintf("k%02d", r.IntN(40)) }
	for i := range n {
		lease := clientv3.LeaseID(r.IntN(8) + 1)
		var err error
		switch r.IntN(10) {
		case 0:
			_, err = c.Delete(t.Context(), key(), clientv3.WithRange(key()))
		case 1:
			_, err = c.KV.Do(t.Context(), clientv3.OpTxn(
				[]clientv3.Cmp{clientv3.Compare(clientv3.Version(key()), ">", 1)},
				[]clientv3.Op{clientv3.OpPut("a"+key(), "then"), clientv3.OpDelete(key()), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("b", "nested")}, nil)},
				[]clientv3.Op{clientv3.OpGet(key()), clientv3.OpPut(key(), "else")},
			))
		case 2: // fails if the lease exists
			_, _ = etcdserverpb.NewLeaseClient(c.ActiveConnection()).LeaseGrant(t.Context(), &etcdserverpb.LeaseGrantRequest{ID: int64(lease), TTL: 1000 + int64(i)})
		case 3: // fails if it does not
			_, _ = c.Revoke(t.Context(), lease)
		case 4:
			_, _ = c.Put(t.Context(), key(), "leased", clientv3.WithLease(lease))
		default:
			_, err = c.Put(t.Context(), key(), strings.Repeat("v", r.IntN(2000)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// writeUsers adds users and roles, enables authentication, and writes as a user.
func writeUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	must.Get(c.UserAdd(ctx, "root", "secret"))(t)
	must.Get(c.UserGrantRole(ctx, "root", "root"))(t)
	must.Get(c.RoleAdd(ctx, "writer"))(t)
	must.Get(c.RoleGrantPermission(ctx, "writer", "k", "l", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must.Get(c.UserAdd(ctx, "ann", "first"))(t)
	must.Get(c.UserAdd(ctx, "bob", "bob"))(t)
	must.Get(c.UserChangePassword(ctx, "ann", "second"))(t)
	must.Get(c.UserGrantRole(ctx, "ann", "writer"))(t)
	must.Get(c.AuthEnable(ctx))(t)
	ann := login(t, c, "ann", "second")
	must.Get(ann.Put(ctx, "k by ann", "allowed"))(t)
	if _, err := ann.Put(ctx, "x by ann", "refused"); err == nil {
		t.Fatal("ann may write x")
	}
	root := login(t, c, "root", "secret")
	must.Get(root.UserDelete(ctx, "bob"))(t)
	must.Get(root.Grant(ctx, 5000))(t)
}

func login(t *testing.T, c *clientv3.Client, user, password string) *clientv3.Client {
	t.Helper()
	n, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Username: user, Password: password, DialTimeout: limit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// state is everything that must be equal in both clusters.
type state struct {
	Hash, CompactRevision, Revision int64
	Keys                            int64
	Leases                          map[clientv3.LeaseID]string
	Users                           map[string][]string
	Roles                           map[string]string
	Auth                            string
}

// compare compares two clusters with authentication.
func compare(t *testing.T, want, got *clientv3.Client) {
	t.Helper()
	if diff := cmp.Diff(read(t, want), read(t, got)); diff != "" {
		t.Errorf("difference between etcd (-) and coordd (+):\n%s", diff)
	}
	must.Get(login(t, got, "ann", "second").Put(t.Context(), "k", "after the import"))(t)
}

func read(t *testing.T, c *clientv3.Client) (s state) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	c = login(t, c, "root", "secret")
	hash := must.Get(c.HashKV(ctx, c.Endpoints()[0], 0))(t)
	s.Hash, s.CompactRevision, s.Revision = int64(hash.Hash), hash.CompactRevision, hash.HashRevision
	s.Keys = must.Get(c.Get(ctx, "", clientv3.WithFromKey(), clientv3.WithCountOnly()))(t).Count
	s.Leases = make(map[clientv3.LeaseID]string)
	for _, l := range must.Get(c.Leases(ctx))(t).Leases {
		ttl := must.Get(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t)
		slices.SortFunc(ttl.Keys, slices.Compare)
		s.Leases[l.ID] = fmt.Sprintf("%d %q", ttl.GrantedTTL, ttl.Keys)
	}
	s.Users, s.Roles = make(map[string][]string), make(map[string]string)
	for _, name := range must.Get(c.UserList(ctx))(t).Users {
		s.Users[name] = must.Get(c.UserGet(ctx, name))(t).Roles
	}
	for _, name := range must.Get(c.RoleList(ctx))(t).Roles {
		s.Roles[name] = fmt.Sprint(must.Get(c.RoleGet(ctx, name))(t).Perm)
	}
	auth := must.Get(c.AuthStatus(ctx))(t)
	s.Auth = fmt.Sprint(auth.Enabled, auth.AuthRevision)
	return s
}

// TestImportedIDs imports the same etcd cluster before and after a write. The new clusters have different ids, so
// that a member with the old data cannot take part in the new cluster. Imports of the same data have the same
// ids, so that several founders can form a cluster.
func TestImportedIDs(t *testing.T) {
	e := startEtcd(t, 1, nil)[0]
	id := func(from string) string {
		var r struct {
			ID json.Number `json:"member_id"`
		}
		out := run(t, "import", "--from", from, "--data-dir", t.TempDir(), "-w", "json")
		if err := json.Unmarshal([]byte(out), &r); err != nil || r.ID == "" {
			t.Fatalf("%v in %s", err, out)
		}
		return r.ID.String()
	}
	before := e.killed(t)
	must.Get(e.client.Put(t.Context(), "k", "v"))(t)
	after := e.killed(t)
	if a, b := id(before), id(after); a == b {
		t.Errorf("both clusters have the member %s", a)
	}
	if a, b := id(after), id(after); a != b {
		t.Errorf("the same data has led to the members %s and %s", a, b)
	}
}

// TestImportRefuses imports from a running member, and to a directory that is not empty.
func TestImportRefuses(t *testing.T) {
	e := startEtcd(t, 1, nil)[0]
	refused(t, []string{"in use", e.dir}, "import", "--from", e.dir, "--data-dir", t.TempDir()+"/new")
	refused(t, []string{"not empty"}, "import", "--from", e.killed(t), "--data-dir", e.dir)
	refused(t, []string{"--from"}, "import")
}

// TestMoveLiveCluster moves the keys of a running etcd cluster, as docs/migration.md shows.
func TestMoveLiveCluster(t *testing.T) {
	testenv.SkipLong(t)
	e := startEtcd(t, 1, nil)[0]
	for i := range 100 {
		must.Get(e.client.Put(t.Context(), fmt.Sprintf("k%03d", i), "before"))(t)
	}
	m := cluster.New(t, 1).Members[0]
	mirror := exec.CommandContext(t.Context(), cluster.Program(t), "make-mirror", m.ClientURL, "--endpoints", e.client.Endpoints()[0], "--progress-key", "mirror")
	if err := mirror.Start(); err != nil {
		t.Fatal(err)
	}
	defer mirror.Wait()                       // error ignored: it was interrupted
	defer mirror.Process.Signal(os.Interrupt) // error ignored: it may have ended
	must.Get(e.client.Delete(t.Context(), "k050"))(t)
	must.Get(e.client.Put(t.Context(), "k051", "after"))(t)

	to := connect(t, m.ClientURL)
	cluster.Eventually(t, limit, func() error {
		want, got := must.Get(e.client.Get(t.Context(), "k", clientv3.WithPrefix()))(t), must.Get(to.Get(t.Context(), "k", clientv3.WithPrefix()))(t)
		if diff := cmp.Diff(values(want), values(got)); diff != "" {
			return fmt.Errorf("difference between etcd (-) and coordd (+):\n%s", diff)
		}
		return nil
	})
}

func values(r *clientv3.GetResponse) map[string]string {
	m := make(map[string]string)
	for _, kv := range r.Kvs {
		m[string(kv.Key)] = string(kv.Value)
	}
	return m
}

// TestImportCluster imports a cluster of three members that is killed while clients write. Everything that was
// acknowledged before is there, if the data of a majority is given.
func TestImportCluster(t *testing.T) {
	members := startEtcd(t, 3, func(cfg *embed.Config) { cfg.ElectionMs = 3000 }) // an election would end the writer
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var written atomic.Int64 // number of acknowledged writes
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 100_000 {
			if _, err := members[i%3].client.Put(ctx, fmt.Sprintf("k%06d", i), "v"); err != nil {
				return
			}
			written.Store(int64(i) + 1)
		}
	}()
	cluster.Eventually(t, limit, func() error {
		if written.Load() < 100 {
			return fmt.Errorf("only %d writes", written.Load())
		}
		return nil
	})
	acknowledged := written.Load()
	dirs := members[1].killed(t) + "," + members[2].killed(t)
	stop()
	<-done

	m := cluster.NewMember(t, "m1")
	t.Log(run(t, "import", "--from", dirs, "--data-dir", m.Dir, "--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL))
	m.Restart(t)
	got := must.Get(connect(t, m.ClientURL).Get(t.Context(), "k", clientv3.WithPrefix()))(t)
	if got.Count < acknowledged || string(got.Kvs[got.Count-1].Key) != fmt.Sprintf("k%06d", got.Count-1) {
		t.Errorf("%d keys, and %d were acknowledged", got.Count, acknowledged)
	}
	if got.Header.Revision != got.Count+1 { // a new cluster has revision 1
		t.Errorf("revision %d with %d keys", got.Header.Revision, got.Count)
	}
}
