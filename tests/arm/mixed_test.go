package arm

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const waitTimeout = 2 * time.Minute

var arm = flag.String("arm", "", "path of a command that runs the program for linux/arm64")

func TestMain(m *testing.M) { cluster.Main(m) }

// bothWays runs a test with the two programs in both orders.
func bothWays(t *testing.T, test func(t *testing.T, from, to string)) {
	if *arm == "" {
		t.Skip("the test needs qemu-user and the program for arm64; run it with: make test-arm")
	}
	if version := run(t, *arm, "--version"); !strings.Contains(version, "linux/arm64") {
		t.Fatalf("%s is not for linux/arm64:\n%s", *arm, version)
	}
	t.Run("to arm64", func(t *testing.T) { test(t, cluster.Program(t), *arm) })
	t.Run("from arm64", func(t *testing.T) { test(t, *arm, cluster.Program(t)) })
}

// Two members have one architecture, and the third has the other.
func TestMixedCluster(t *testing.T) {
	bothWays(t, func(t *testing.T, from, to string) {
		c := cluster.Prepare(t, 3, "--snapshot-count", "10", "--snapshot-catchup-entries", "5")
		two, third := &cluster.Cluster{Members: c.Members[:2]}, c.Members[2]
		start(t, c, from, from, to)
		data := newModel(t)
		data.change(t, c)
		data.check(t, c)

		t.Log("after a crash, each data directory continues on the other architecture")
		data.change(t, c)
		c.Kill()
		start(t, c, to, to, from)
		data.check(t, c)

		t.Log("files with pages of 64, 16 and 4 KiB work side by side")
		c.Kill()
		wantPageSizes(t, c.Members, 4<<10, 4<<10)
		setPageSize(t, c.Members[0], 64<<10)
		setPageSize(t, c.Members[1], 16<<10)
		start(t, c, from, from, to)
		data.change(t, c)
		data.check(t, c)

		t.Log("a member that is behind receives a file with large pages from the other architecture")
		leaveBehind(t, third, two, data)
		c.Start(t)
		if data.check(t, c); !strings.Contains(third.Log(), "received a snapshot") {
			t.Fatal("the member has caught up without a snapshot")
		}
		c.Kill()
		wantPageSizes(t, c.Members, 16<<10, 64<<10)

		t.Log("a defragmentation returns to pages of 4 KiB")
		c.Start(t)
		run(t, to, "defrag", "--command-timeout", waitTimeout.String(), "--endpoints", strings.Join(c.Endpoints(), ","))
		data.check(t, c)
		c.Kill()
		wantPageSizes(t, c.Members, 4<<10, 4<<10)
	})
}

// One architecture writes a snapshot and an archive, from a file with large pages. The other restores them.
func TestBackups(t *testing.T) {
	bothWays(t, func(t *testing.T, from, to string) {
		archive, snapshot := t.TempDir(), filepath.Join(t.TempDir(), "snapshot.db")
		c, data := cluster.Prepare(t, 1), newModel(t)
		m := c.Members[0]
		start(t, c, from)
		data.change(t, c)
		m.Stop()
		setPageSize(t, m, 64<<10)
		m.Use(from, "--backup-url", archive)
		c.Start(t)
		awaitArchived(t, m)
		data.change(t, c) // a restore must replay these entries
		run(t, from, "snapshot", "save", snapshot, "--endpoints", m.ClientURL)
		awaitArchived(t, m)
		m.Stop()

		replayed := filepath.Join(t.TempDir(), "replayed.db")
		run(t, to, "backup", "verify", archive)
		run(t, to, "backup", "restore", archive, "--to-snapshot", replayed)
		for _, source := range []string{snapshot, replayed} {
			restored := cluster.Prepare(t, 1)
			m := restored.Members[0]
			run(t, to, "snapshot", "verify", source)
			run(t, to, "snapshot", "restore", source, "--data-dir", m.Dir, "--name", m.Name,
				"--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)
			start(t, restored, to)
			data.check(t, restored)
		}
	})
}

// run returns the output of a command that must succeed.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	r := cluster.RunCommand(t, waitTimeout, program, args...)
	if r.Code != 0 {
		t.Fatalf("%s %q: code %d\n%s%s", program, args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// start starts each member with its program.
func start(t *testing.T, c *cluster.Cluster, programs ...string) {
	t.Helper()
	for i, m := range c.Members {
		m.Use(programs[i])
	}
	c.Start(t)
}

// leaveBehind stops a member, and changes the data of the others until it needs a snapshot. No number of writes is
// enough for that: the leader holds its entries until the member has been silent for an election timeout.
func leaveBehind(t *testing.T, m *cluster.Member, others *cluster.Cluster, data *model) {
	t.Helper()
	endedHolds := func() (n int) {
		for _, other := range others.Members {
			n += strings.Count(other.Log(), "stopped holding entries for a member")
		}
		return n
	}
	m.Stop()
	before := endedHolds()
	cluster.Eventually(t, waitTimeout, func() error {
		data.change(t, others)
		if endedHolds() == before {
			return errors.New("the leader still holds the entries for " + m.Name)
		}
		return nil
	})
}

func awaitArchived(t *testing.T, m *cluster.Member) {
	t.Helper()
	cluster.Eventually(t, waitTimeout, func() error {
		if !strings.Contains(m.Log(), "wrote a snapshot to the archive") ||
			m.Metrics(t)["coordd_archive_behind_seconds"].GetMetric()[0].GetGauge().GetValue() != 0 {
			return errors.New("the archive is behind")
		}
		return nil
	})
}

func openData(t *testing.T, m *cluster.Member) *bbolt.DB {
	return must.Get(bbolt.Open(filepath.Join(m.Dir, "member", "snap", "db"), 0o600, &bbolt.Options{ReadOnly: true}))(t)
}

// setPageSize rewrites the data file of a stopped member, as if etcd had created it on a system with such pages.
func setPageSize(t *testing.T, m *cluster.Member, size int) {
	old := openData(t, m)
	path := old.Path()
	db := must.Get(bbolt.Open(path+".new", 0o600, &bbolt.Options{PageSize: size, NoFreelistSync: true}))(t)
	must.OK(t, errors.Join(bbolt.Compact(db, old, 0), db.Close(), old.Close(), os.Rename(path+".new", path)))
}

// wantPageSizes checks the data files of stopped members.
func wantPageSizes(t *testing.T, members []*cluster.Member, least, most int) {
	t.Helper()
	for _, m := range members {
		db := openData(t, m)
		if size := db.Info().PageSize; size < least || size > most {
			t.Errorf("%s has pages of %d bytes, want %d to %d", m.Name, size, least, most)
		}
		must.OK(t, db.Close())
	}
}

// model has the keys that a cluster must have.
type model struct {
	random *rand.Rand
	keys   map[string]pair
}

type pair struct {
	value string
	lease int64
}

func newModel(t *testing.T) *model {
	return &model{rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0)), map[string]pair{}}
}

// change makes random puts and deletions, with a compaction in the middle. Values have up to 128 KiB.
func (d *model) change(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	etcd := c.Etcd(t)
	leases := []clientv3.LeaseID{clientv3.NoLease, must.Get(etcd.Grant(ctx, 3600))(t).ID}
	for i := range 60 {
		key, value := fmt.Sprint("key/", d.random.IntN(100)), make([]byte, d.random.IntN(2<<d.random.IntN(17)))
		if i%7 == 0 {
			must.Get(etcd.Delete(ctx, key))(t)
			delete(d.keys, key)
			continue
		}
		for j := range value {
			value[j] = byte(d.random.IntN(4)) * 85 // compression has its own code for each architecture
		}
		put := must.Get(etcd.Put(ctx, key, string(value), clientv3.WithLease(leases[i%2])))(t)
		if d.keys[key] = (pair{string(value), int64(leases[i%2])}); i == 30 {
			must.Get(etcd.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical()))(t)
		}
	}
}

// check compares each member with the model, and with the others. No member may have needed a repair for that.
func (d *model) check(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	c.SameHash(t, waitTimeout)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for i, m := range c.Members {
		got := map[string]pair{}
		for _, kv := range must.Get(c.Etcd(t, i).Get(ctx, "key/", clientv3.WithPrefix()))(t).Kvs {
			got[string(kv.Key)] = pair{string(kv.Value), kv.Lease}
		}
		if !maps.Equal(got, d.keys) {
			t.Fatalf("the %d keys of %s differ from the %d that were written", len(got), m.Name, len(d.keys))
		}
		if log := m.Log(); strings.Contains(log, "damaged") || strings.Contains(log, "replaced the data") {
			t.Fatalf("%s had wrong data:\n%s", m.Name, log)
		}
	}
}
