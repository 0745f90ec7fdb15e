package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// pods is a cluster of three members whose operator can only change their settings, and restart them.
type pods struct {
	*cluster.Cluster
	t       *testing.T
	flags   map[*cluster.Member][]string
	archive string
}

// newPods starts a cluster with the key "first". The features are "join", "archive" and "snapshots".
func newPods(t *testing.T, features ...string) *pods {
	p := &pods{Cluster: new(cluster.Cluster), t: t, flags: map[*cluster.Member][]string{}}
	var peers, initial []string
	for i := range 3 {
		m := cluster.NewMember(t, fmt.Sprint("m", i+1), "--heartbeat-interval=50", "--election-timeout=500")
		p.Members = append(p.Members, m)
		peers = append(peers, m.PeerURL)
		initial = append(initial, m.Name+"="+m.PeerURL)
	}
	shared := []string{"--initial-cluster", strings.Join(initial, ",")}
	if slices.Contains(features, "join") {
		shared = []string{"--join", strings.Join(peers, ","), "--expect=3"}
	}
	if slices.Contains(features, "archive") {
		p.archive = t.TempDir()
		shared = append(shared, "--backup-url", p.archive, "--backup-upload-interval=50ms")
	}
	for _, m := range p.Members {
		p.flags[m] = slices.Clone(shared)
		if slices.Contains(features, "snapshots") {
			p.flags[m] = append(p.flags[m], "--backup-dir", backupDir(m), "--backup-interval=1s", "--backup-keep=1000")
		}
		m.Use(cluster.Program(t), p.flags[m]...)
	}
	p.Start(t)
	p.AwaitLevel(t)
	p.put("first")
	p.SameHash(t, limit)
	return p
}

func backupDir(m *cluster.Member) string { return m.Dir + "-backups" }

// put writes a key through the running members, and returns its revision.
func (p *pods) put(key string) (revision int64) {
	var running []int
	for i, m := range p.Members {
		if m.Running() && strings.Contains(m.Log(), "ready to serve") {
			running = append(running, i)
		}
	}
	c := p.Native(p.t, running...)
	cluster.Eventually(p.t, limit, func() error {
		ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Second)
		defer cancel()
		r, err := c.Put(ctx, key, "value")
		revision = r.GetHeader().GetRevision()
		return err
	})
	return revision
}

// plan returns the order that a dry run prints on the machine of a member.
func (p *pods) plan(m *cluster.Member, flags ...string) (order string) {
	p.t.Helper()
	cluster.Eventually(p.t, limit, func() error {
		args := slices.Concat([]string{"rebuild", "--dry-run", "-w=json"}, flags, []string{"--"}, m.Args())
		r := cluster.Run(p.t, limit, args...)
		var plan struct{ Order string }
		if err := json.Unmarshal([]byte(r.Stdout), &plan); err != nil || plan.Order == "" {
			return fmt.Errorf("the plan has no order: %+v", r)
		}
		order = plan.Order
		return nil
	})
	return order
}

// give restarts members with an order, and does not wait for them.
func (p *pods) give(order string, members ...*cluster.Member) {
	for _, m := range members {
		m.Kill()
		m.Use(cluster.Program(p.t), slices.Concat(p.flags[m], []string{"--rebuild", order})...)
		must.OK(p.t, m.Start())
	}
}

// waits checks that a member gives a reason, is alive, and has not served since its start.
func (p *pods) waits(m *cluster.Member, reason string) {
	p.t.Helper()
	cluster.Eventually(p.t, limit, func() error {
		if !strings.Contains(m.Log(), reason) {
			return fmt.Errorf("%s does not log %q:\n%s", m.Name, reason, cluster.Tail(m.Log(), 5))
		}
		return nil
	})
	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		r := must.Get(http.Get(m.ClientURL + path))(p.t)
		must.OK(p.t, r.Body.Close())
		if r.StatusCode != want {
			p.t.Errorf("%s of the waiting %s has the status %d", path, m.Name, r.StatusCode)
		}
	}
	if strings.Contains(m.Log(), "ready to serve") {
		p.t.Fatalf("%s has served", m.Name)
	}
}

// serve checks that members are the voters of one cluster that has exactly some keys.
func (p *pods) serve(members []*cluster.Member, keys ...string) {
	p.t.Helper()
	for _, m := range members {
		must.OK(p.t, m.WaitReady(limit))
	}
	cluster.Eventually(p.t, limit, func() error {
		var lists []string
		for _, m := range members {
			got := cluster.Run(p.t, limit, "get", "", "--prefix", "--keys-only", "--endpoints", m.ClientURL)
			if !slices.Equal(strings.Fields(got.Stdout), slices.Sorted(slices.Values(keys))) {
				return fmt.Errorf("%s has %+v, want the keys %q", m.Name, got, keys)
			}
			lists = append(lists, cluster.Run(p.t, limit, "member", "list", "--endpoints", m.ClientURL).Stdout)
		}
		if len(slices.Compact(lists)) != 1 || strings.Count(lists[0], ", false") != len(members) {
			return fmt.Errorf("the lists of members are %q", lists)
		}
		return nil
	})
}

func (p *pods) wipe(members ...*cluster.Member) {
	for _, m := range members {
		m.Kill()
	}
	for _, m := range members {
		must.OK(p.t, os.RemoveAll(m.Dir))
	}
}

// awaitArchived waits until the archive has a revision.
func (p *pods) awaitArchived(revision int64) {
	cluster.Eventually(p.t, limit, func() error {
		if r := cluster.Run(p.t, limit, "backup", "verify", p.archive, "--rev", fmt.Sprint(revision)); r.Code != 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// awaitSnapshot returns a scheduled snapshot of a member at a revision.
func (p *pods) awaitSnapshot(m *cluster.Member, revision int64) (path string) {
	cluster.Eventually(p.t, limit, func() error {
		found, _ := filepath.Glob(filepath.Join(backupDir(m), fmt.Sprintf("*Z-%d.db", revision)))
		if len(found) == 0 {
			return errors.New("the snapshot is missing")
		}
		path = found[0]
		return nil
	})
	return path
}

// rebuilds returns the number of rebuilds that the members have logged in all their lives.
func (p *pods) rebuilds() (n int) {
	for _, m := range p.Members {
		n += strings.Count(m.WholeLog(), "has rebuilt the cluster")
	}
	return n
}

func (p *pods) wantRebuilds(n int) {
	p.t.Helper()
	if got := p.rebuilds(); got != n {
		p.t.Errorf("the members have rebuilt %d times, want %d", got, n)
	}
}

// After a lost quorum, one member has its data, one is behind, and one is wiped. They start in each order.
func TestOrderAfterLostQuorum(t *testing.T) {
	t.Parallel()
	for i, sequence := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		feature := []string{"join", "initial-cluster"}[i%2]
		t.Run(fmt.Sprint(feature, sequence), func(t *testing.T) {
			t.Parallel()
			p := newPods(t, feature)
			p.Members[1].Kill()
			p.put("last")
			p.wipe(p.Members[2])
			order := p.plan(p.Members[0])
			p.Kill()
			for _, i := range sequence {
				m := p.Members[i]
				p.give(order, m)
				switch {
				case i == 0:
					must.OK(t, m.WaitReady(limit))
				case !p.Members[0].Running():
					p.waits(m, "m1 must rebuild the cluster first")
				}
			}
			p.serve(p.Members, "first", "last")

			p.put("new")
			p.Kill()
			p.give(order, p.Members...)
			p.serve(p.Members, "first", "last", "new")
			p.wantRebuilds(1)
		})
	}
}

// Nothing happens until all running members have the same order.
func TestOrderForSomeOrWithDifferentValues(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	p := newPods(t, "join", "archive")
	m1, m2, m3 := p.Members[0], p.Members[1], p.Members[2]
	good := p.put("good")
	p.awaitArchived(p.put("bad"))
	onFirst, onSecond := p.plan(m1, "--rev", fmt.Sprint(good)), p.plan(m2, "--rev", fmt.Sprint(good))

	p.give(onFirst, m1)
	p.waits(m1, "still runs on the old data")
	p.put("later")
	p.give(onSecond, m2)
	p.waits(m2, "has another order")
	p.give(onSecond, m3)
	p.waits(m1, "has another order")
	p.waits(m3, "has another order")
	p.wantRebuilds(0)

	p.give(onSecond, m1)
	p.serve(p.Members, "first", "good")
	p.wantRebuilds(1)
}

// An order that names a member with older data loses no write, whichever member starts first.
func TestOrderKeepsNewerWrites(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	prepare := func(t *testing.T) (p *pods, behind, ahead *cluster.Member, order string) {
		p = newPods(t, "join")
		p.Members[0].Kill()
		p.put("last")
		p.Kill()
		p.wipe(p.Members[2])
		return p, p.Members[0], p.Members[1], p.plan(p.Members[0])
	}
	t.Run("the newer member waits", func(t *testing.T) {
		t.Parallel()
		p, behind, ahead, order := prepare(t)
		p.give(order, ahead)
		p.waits(ahead, "must rebuild the cluster first")
		p.give(order, behind)
		p.waits(behind, "its WAL is newer")
		p.give(p.plan(ahead), p.Members...)
		p.serve(p.Members, "first", "last")
	})
	t.Run("the newer member restarts with its own order", func(t *testing.T) {
		t.Parallel()
		p, behind, ahead, order := prepare(t)
		p.give(order, ahead)
		p.waits(ahead, "must rebuild the cluster first")
		p.give(order, behind)
		p.waits(behind, "its WAL is newer")
		better := p.plan(ahead)
		ahead.Kill()
		p.waits(behind, "has shown newer data")
		p.give(better, p.Members...)
		p.serve(p.Members, "first", "last")
	})
	t.Run("the cluster has served since the plan", func(t *testing.T) {
		t.Parallel()
		p := newPods(t, "initial-cluster")
		behind, others := p.Members[0], p.Members[1:]
		p.Kill()
		order := p.plan(behind)
		for _, m := range others {
			must.OK(t, m.Start())
		}
		for _, m := range others {
			must.OK(t, m.WaitReady(limit))
		}
		p.put("last")
		p.give(order, behind)
		p.waits(behind, "still runs on the old data")
		for _, m := range others {
			m.Kill()
		}
		p.waits(behind, "has shown newer data")
		p.give(order, others...)
		p.waits(behind, "its WAL is newer")
		p.wantRebuilds(0)
	})
	t.Run("the newer member starts late", func(t *testing.T) {
		t.Parallel()
		p, behind, ahead, order := prepare(t)
		p.give(order, behind)
		p.serve(p.Members[:1], "first")
		p.give(order, ahead)
		p.waits(ahead, "has writes that the cluster of m1")

		// The commands work beside a member that waits.
		run(t, slices.Concat([]string{"rejoin", "--yes", "--force", "--"}, ahead.Args())...)
		p.serve(p.Members[:2], "first")
		kept := must.Get(filepath.Glob(filepath.Join(ahead.Dir, "member.before-*")))(t)
		run(t, "backup", "open", kept[0], "--", cluster.Program(t), "get", "last", "--print-value-only")
	})
}

// All disks are lost, and the order names the member with the oldest snapshot.
func TestOrderKeepsNewerSnapshot(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	p := newPods(t, "join", "snapshots")
	behind, ahead := p.Members[0], p.Members[1]
	p.awaitSnapshot(behind, p.put("early"))
	behind.Kill()
	p.awaitSnapshot(ahead, p.put("last"))
	p.wipe(p.Members...)
	p.give(p.plan(behind), p.Members...)
	p.waits(behind, "its snapshot is newer")
	p.give(p.plan(ahead), p.Members...)
	p.serve(p.Members, "first", "early", "last")
	p.wantRebuilds(1)
}

// All disks are lost, and the cluster is rebuilt on the machine with the oldest snapshot.
func TestRejoinNamesNewerSnapshot(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	p := newPods(t, "initial-cluster", "snapshots")
	m1, m2, m3 := p.Members[0], p.Members[1], p.Members[2]
	p.awaitSnapshot(m1, p.put("early"))
	m1.Kill()
	last := p.put("last")
	p.awaitSnapshot(m2, last)
	p.awaitSnapshot(m3, last)
	p.wipe(p.Members...)
	order := p.plan(m1)
	on := func(m *cluster.Member, args ...string) string {
		return run(t, slices.Concat(args, []string{"--"}, m.Args())...)
	}
	if out := on(m1, "rebuild", "--yes", "--on", m1.Name, "--use", "snapshot"); !strings.Contains(out, "may have a newer snapshot") {
		t.Errorf("the rebuild does not mention the snapshots of other machines:\n%s", out)
	}
	m1.Restart(t)

	p.give(order, m3)
	p.serve([]*cluster.Member{m1, m3}, "first", "early")
	if want := "only the snapshot " + backupDir(m3); !strings.Contains(m3.Log(), want) {
		t.Errorf("the member with the order does not log %q", want)
	}

	out := on(m2, "rejoin", "--yes")
	_, rest, found := strings.Cut(out, "--from-snapshot ")
	if !found || !strings.Contains(out, "LACKS any writes that only the snapshot "+backupDir(m2)) {
		t.Fatalf("the rejoin does not name the newer snapshot:\n%s", out)
	}
	m2.Restart(t)
	snapshot, _, _ := strings.Cut(rest, "\n")
	run(t, "revert", "", "--prefix", "--only-missing", "--yes", "--from-snapshot", strings.Trim(snapshot, "'"),
		"--endpoints", m1.ClientURL)
	p.serve(p.Members, "first", "early", "last")
}

// The only machine is replaced by one with the same name and a new address, which has only the old --backup-dir.
func TestReplacementWaitsBesideSnapshots(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	flags := []string{"--backup-dir", t.TempDir(), "--backup-interval=1s", "--backup-keep=1000"}
	lost := cluster.NewMember(t, "m1", flags...)
	lost.Restart(t)
	run(t, "put", "first", "value", "--endpoints", lost.ClientURL)
	cluster.Eventually(t, limit, func() error {
		if found, _ := filepath.Glob(filepath.Join(flags[1], "*Z-2.db")); len(found) == 0 {
			return errors.New("the snapshot is missing")
		}
		return nil
	})
	replacement := cluster.NewMember(t, "m1", flags...)
	lost.Kill()
	must.OK(t, replacement.Start())
	(&pods{t: t}).waits(replacement, "must not begin empty")
}

// A forgotten order does not take the cluster back after lost disks, whichever witness is left.
func TestForgottenOrder(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	// restored returns a cluster that an order has restored from a file, and that has been written to since.
	restored := func(t *testing.T, features ...string) (p *pods, order string, revision int64) {
		p = newPods(t, append(features, "join")...)
		file := save(t, p.Members[0])
		p.put("bad")
		order = p.plan(p.Members[0], "--use", file)
		p.give(order, p.Members...)
		p.serve(p.Members, "first")
		revision = p.put("new")
		p.SameHash(t, limit)
		t.Cleanup(func() { p.wantRebuilds(1) })
		return p, order, revision
	}
	t.Run("members", func(t *testing.T) {
		t.Parallel()
		p, order, _ := restored(t)
		p.Kill()
		p.wipe(p.Members[0])
		p.give(order, p.Members[0])
		p.waits(p.Members[0], "nothing runs at")
		p.give(order, p.Members[1:]...)
		p.serve(p.Members, "first", "new")
	})
	t.Run("a snapshot of another member", func(t *testing.T) {
		t.Parallel()
		p, order, revision := restored(t, "snapshots")
		p.awaitSnapshot(p.Members[2], revision)
		p.wipe(p.Members...)
		must.OK(t, os.RemoveAll(backupDir(p.Members[0])), os.RemoveAll(backupDir(p.Members[1])))
		p.give(order, p.Members...)
		for _, m := range p.Members {
			p.waits(m, "this order is spent")
			p.waits(m, "on the machine that shows that cluster")
		}
	})
	t.Run("a snapshot from other addresses", func(t *testing.T) {
		t.Parallel()
		p, order, revision := restored(t, "snapshots")
		p.awaitSnapshot(p.Members[0], revision)
		p.Kill()
		moved := cluster.NewMember(t, "m1", "--backup-dir", backupDir(p.Members[0]))
		p.give(order, moved)
		p.waits(moved, "this order is spent")
	})
	t.Run("the archive", func(t *testing.T) {
		t.Parallel()
		p, order, revision := restored(t, "archive")
		p.awaitArchived(revision)
		p.wipe(p.Members...)
		p.give(order, p.Members[0])
		p.waits(p.Members[0], "this order is spent")
		for _, m := range p.Members {
			p.flags[m] = append(p.flags[m], "--backup-restore")
		}
		p.give(order, p.Members...)
		p.serve(p.Members, "first", "new")
	})
}

// All data are lost, so the members wait until they get an order. Later the data are lost again, and the first order is
// still set.
func TestOrdersAfterLostDisks(t *testing.T) {
	t.Parallel()
	p := newPods(t, "join", "snapshots")
	m := p.Members[1]
	revision := p.put("saved")
	for _, each := range p.Members {
		p.awaitSnapshot(each, revision)
	}
	p.wipe(p.Members...)
	for _, each := range p.Members {
		must.OK(t, each.Start())
	}
	p.waits(m, "must not begin empty")
	first := p.plan(m)
	p.give(first, p.Members...)
	p.serve(p.Members, "first", "saved")

	newest := p.awaitSnapshot(m, p.put("new"))
	p.wipe(p.Members...)
	p.give(first, p.Members...)
	p.waits(m, "this order is spent")
	p.give(p.plan(m, "--use", newest), p.Members...)
	p.serve(p.Members, "first", "new", "saved")
	p.wantRebuilds(2)
}

func TestOrderToUndo(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	p := newPods(t, "join")
	m := p.Members[2]
	file := save(t, m)
	p.put("lost")
	p.SameHash(t, limit)
	p.give(p.plan(m, "--use", file), p.Members...)
	p.serve(p.Members, "first")
	p.give(p.plan(m, "--undo"), p.Members...)
	p.serve(p.Members, "first", "lost")
}

// An order of another cluster neither stops a member, nor keeps a wiped one from joining.
func TestOrderForAnotherCluster(t *testing.T) {
	t.Parallel()
	p := newPods(t, "join", "archive")
	p.awaitArchived(p.put("second"))
	const order = "on=m1/seen=4000000000000/rev=2/cluster=5f3a9c0e12345678"
	p.give(order, p.Members...)
	p.serve(p.Members, "first", "second")
	p.wipe(p.Members[0])
	p.give(order, p.Members[0])
	p.serve(p.Members, "first", "second")

	p.wipe(p.Members...)
	p.give(order, p.Members...)
	p.waits(p.Members[0], "If the order is for another cluster, remove it")
	p.wantRebuilds(0)
}

// The order that fills staging with a snapshot of production does nothing to production.
func TestOrderOfStagingInProduction(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	production, staging := newPods(t, "join"), newPods(t, "join")
	production.put("saved")
	file := save(t, production.Leader(t))
	production.put("later")
	dryRun := slices.Concat([]string{"rebuild", "--dry-run", "--use", file, "--"}, staging.Members[0].Args())
	if r := cluster.Run(t, limit, dryRun...); strings.Contains(r.Stdout, "on=") {
		t.Errorf("the plan has an order although production serves: %+v", r)
	}
	for range 2 {
		staging.put("test")
		order := staging.plan(staging.Members[0], "--use", file, "--as-copy")
		staging.give(order, staging.Members...)
		production.give(order, production.Members...)
		staging.serve(staging.Members, "first", "saved")
		production.serve(production.Members, "first", "saved", "later")
	}

	// Without the flag, the order still names only staging.
	production.Kill()
	order := staging.plan(staging.Members[0], "--use", file)
	production.give(order, production.Members...)
	production.serve(production.Members, "first", "saved", "later")
}

// Peers need the secret, also to see that a member waits.
func TestOrderWithSecret(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	run(t, "secret", "new", secret)
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.ClientURL = strings.Replace(m.ClientURL, "http", "https", 1)
		m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1)
	}, "--secret-file", secret)
	c.Start(t)
	p := &pods{Cluster: c, t: t}
	asRoot := func(m *cluster.Member, args ...string) string {
		return run(t, append(args, "--secret-file", secret, "--endpoints", m.ClientURL, "--command-timeout=1m")...)
	}
	asRoot(c.Members[0], "put", "key", "saved")
	file := filepath.Join(t.TempDir(), "a, b $c.db")
	asRoot(c.Members[0], "snapshot", "save", file)
	asRoot(c.Members[0], "put", "key", "bad")
	p.give(p.plan(c.Members[0], "--use", file), c.Members...)
	for _, m := range c.Members {
		must.OK(t, m.WaitReady(limit))
		if got := asRoot(m, "get", "key", "--print-value-only"); got != "saved\n" {
			t.Errorf("%s has %q", m.Name, got)
		}
	}
}

// A member with etcd's files takes them over, whatever its order says.
func TestNoOrderBesideEtcdFiles(t *testing.T) {
	t.Parallel()
	p := newPods(t, "join")
	m := p.Members[0]
	file := save(t, m)
	p.Kill()
	p.wipe(m)
	p.plan(m, "--use", file)

	wal := filepath.Join(m.Dir, "member", "wal")
	must.OK(t, os.MkdirAll(wal, 0o700), os.WriteFile(filepath.Join(wal, "0000000000000000-0000000000000000.wal"), nil, 0o600))
	r := cluster.Run(t, limit, slices.Concat([]string{"rebuild", "--dry-run", "--use", file, "--"}, m.Args())...)
	if strings.Contains(r.Stdout, "/cluster=") || !strings.Contains(r.Stdout, "has etcd's files") {
		t.Errorf("got %+v", r)
	}
}
