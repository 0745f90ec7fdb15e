package recovery

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/tests/cluster"
)

// save saves a snapshot of a member, and returns its name.
func save(t *testing.T, m *cluster.Member, flags ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "snapshot.db")
	run(t, append([]string{"snapshot", "save", path, "--endpoints", m.ClientURL}, flags...)...)
	return path
}

// Each release of etcd serves the data of a running member, of a backup and of a killed member.
func TestReturnToEtcd(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		m := cluster.New(t, 1, "--bcrypt-cost=4").Members[0]
		c, root := connect(t, m.ClientURL), "--user=root:secret"
		writeRandom(t, c, newHistory(t, r, 0).Rand, 100)
		must.Get(c.Compact(t.Context(), 10))(t)
		writeUsers(t, c)
		want := contentsOf(t, m, 10, 0)
		serve := func(snapshot string) *cluster.Member {
			t.Helper()
			e := r.restore(t, snapshot)
			e.Restart(t)
			want.check(t, e)
			put := must.Get(login(t, connect(t, e.ClientURL), "ann", "second").Put(t.Context(), "k", "back"))(t)
			if put.Header.Revision != want.Revision+1 {
				t.Errorf("revision %d follows %d", put.Header.Revision, want.Revision)
			}
			e.Kill()
			return e
		}
		convert := func(source string) string {
			path := filepath.Join(t.TempDir(), "etcd.db")
			run(t, "snapshot", "convert", source, path, "--for-etcd", r.version)
			if files := must.Get(os.ReadDir(filepath.Dir(path)))(t); len(files) != 1 {
				t.Errorf("the conversion has left %v", files)
			}
			return path
		}
		backup := save(t, m, root)
		e := serve(save(t, m, root, "--for-etcd", r.version))
		refused(t, []string{"has the files of etcd"}, "snapshot", "convert", e.Dir, backup+".new", "--for-etcd", r.version)
		// The row confState of these two still has the member of coordd.
		want.check(t, created(t, "import", "--from", e.Dir))
		want.check(t, created(t, "import", "--from", r.restore(t, backup).Dir))

		must.Get(login(t, c, "root", "secret").Put(t.Context(), "last", "in the WAL"))(t)
		want = contentsOf(t, m, 10, 0)
		m.Kill()
		serve(convert(m.Dir))

		m = created(t, "snapshot", "restore", backup)
		raised := must.Get(login(t, connect(t, m.ClientURL), "root", "secret").Get(t.Context(), "k"))(t).Header.Revision
		want = contentsOf(t, m, raised, 0)
		serve(convert(save(t, m, root))).Restart(t)
	})
}

// etcd renews a lease to its full TTL, although coordd had stored a remaining time.
func TestLeaseReturnsToEtcd(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		m := cluster.New(t, 1).Members[0]
		id := must.Get(connect(t, m.ClientURL).Grant(t.Context(), 10_000))(t).ID
		m.Stop()
		data := must.Get(apply.Open(datadir.Dir{Root: m.Dir}.Data(), apply.Options{}))(t)
		if _, ok := data.Leases.Checkpoint(lease.ID(id), 500); !ok {
			t.Error("the lease is not in the data file")
		}
		must.Get(0, errors.Join(data.Commit(true), data.Close()))(t)
		path := filepath.Join(t.TempDir(), "piped.db")
		must.Get(0, os.WriteFile(path, []byte(run(t, "snapshot", "convert", m.Dir, "-", "--for-etcd", "v"+r.version+".1")), 0o600))(t)
		e := r.restore(t, path)
		e.Restart(t)
		c := connect(t, e.ClientURL)
		must.Get(c.KeepAliveOnce(t.Context(), id))(t)
		if ttl := must.Get(c.TimeToLive(t.Context(), id))(t).TTL; ttl < 9000 {
			t.Errorf("the renewed lease has %d s left", ttl)
		}
	})
}

func TestConvertRefuses(t *testing.T) {
	m := cluster.New(t, 1).Members[0]
	backup, to := save(t, m), filepath.Join(t.TempDir(), "etcd.db")
	refused(t, []string{"--for-etcd"}, "snapshot", "convert", backup, to)
	refused(t, []string{"3.5, 3.6 or 3.7"}, "snapshot", "convert", backup, to, "--for-etcd=3.4")
	refused(t, []string{"in use"}, "snapshot", "convert", m.Dir, to, "--for-etcd=3.6")
	refused(t, []string{" --wal-dir"}, "snapshot", "convert", t.TempDir(), to, "--for-etcd=3.6")
	if out := run(t, "snapshot", "save", backup, "--for-etcd=3.6", "--endpoints", m.ClientURL); out != "Snapshot for etcd 3.6 saved at "+backup+"\n" {
		t.Errorf("the output is %q", out)
	}
	data := must.Get(os.ReadFile(backup))(t)
	data[len(data)/2]++
	must.Get(0, os.WriteFile(backup, data, 0o600))(t)
	refused(t, []string{"damaged"}, "snapshot", "convert", backup, to, "--for-etcd=3.6")
	if files := must.Get(os.ReadDir(filepath.Dir(to)))(t); len(files) > 0 {
		t.Errorf("the commands have left %v", files)
	}
}

// Revisions rise with each restore, in any order of the snapshots. They have 14 digits at most, unless a release
// of level 1 may have restored the data before.
func TestRevisionsOfRestores(t *testing.T) {
	last := int64(0)
	next := func(m *cluster.Member, short bool) *cluster.Member {
		t.Helper()
		c := connect(t, m.ClientURL)
		if first := must.Get(c.Get(t.Context(), "k", clientv3.WithCountOnly()))(t).Header.Revision; first <= last || (first < 1e14) != short {
			t.Fatalf("revision %d follows %d; short revisions are wanted: %t", first, last, short)
		}
		last = must.Get(c.Put(t.Context(), "k", "v"))(t).Header.Revision
		return m
	}
	m := cluster.New(t, 1).Members[0]
	cluster.Eventually(t, limit, func() error {
		r := must.Get(http.Get(m.ClientURL + "/metrics"))(t)
		defer r.Body.Close()
		if strings.Contains(string(must.Get(io.ReadAll(r.Body))(t)), "\ncoordd_format_level 1\n") {
			return errors.New("the format level has not risen")
		}
		return nil
	})
	first, held := save(t, next(m, true)), save(t, cluster.New(t, 1, "--max-format-level=1").Members[0])
	second := save(t, next(created(t, "snapshot", "restore", first), true))
	for _, snapshot := range []string{second, second, first} {
		m = next(created(t, "snapshot", "restore", snapshot), true)
		m.Kill()
	}
	rebuild(t, m, "--force")
	m.Restart(t)
	must.Get(connect(t, next(m, true).ClientURL).MemberAddAsLearner(t.Context(), []string{cluster.NewMember(t, "never").PeerURL}))(t)
	m.Kill()
	m.Use(cluster.Program(t), "--force-new-cluster")
	m.Restart(t)
	next(m, true)
	next(created(t, "snapshot", "restore", held, "--revision-digits=14"), true)
	long := save(t, next(created(t, "snapshot", "restore", held), false))
	next(created(t, "snapshot", "restore", first, "--revision-digits=16"), false)
	next(created(t, "snapshot", "restore", long), false)
	next(created(t, "snapshot", "restore", long), false)
	refused(t, []string{"cannot fall"}, "snapshot", "restore", long, "--revision-digits=14", "--data-dir", t.TempDir())
	for _, c := range [][2]string{{held, "--revision-digits 14"}, {held, "--revision-digits 16"}} {
		if r := cluster.Run(t, limit, "snapshot", "restore", c[0], "--data-dir", t.TempDir()); !strings.Contains(r.Stderr, c[1]) {
			t.Errorf("no note about %s in %+v", c[1], r)
		}
	}
}

func TestSaveForEtcdNeedsQuorum(t *testing.T) {
	c := cluster.New(t, 2)
	c.Members[1].Kill()
	refused(t, []string{"all acknowledged writes", "snapshot convert"}, "snapshot", "save", filepath.Join(t.TempDir(), "etcd.db"),
		"--for-etcd=3.6", "--endpoints", c.Members[0].ClientURL, "--command-timeout=500ms")
}
