package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

// TestPatroni runs three PostgreSQL servers with the configuration of examples/patroni/README.md. There must
// never be two primaries, and no row may be lost that a replica has.
func TestPatroni(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	program(t, "patroni", "patroni")
	binaries := postgresBinaries(t)
	site := faults.NewSite(t, 3, -1)
	store := site.Cluster
	var servers []*patroni
	for i := range 3 {
		servers = append(servers, newPatroni(t, fmt.Sprintf("db%d", i+1), binaries, store))
	}
	first, second, third := servers[0], servers[1], servers[2]
	first.start(t)
	become(t, first, "/primary")
	second.start(t)
	third.start(t)
	become(t, second, "/replica")
	become(t, third, "/replica")
	defer observe(t, servers)()
	insert(t, first, "start", second, third)

	t.Run("hanging disk", func(t *testing.T) {
		keepsRole(t, store, first, func() {
			used := slices.Index(store.Endpoints(), first.member(t))
			hang(t, site, used)
			insert(t, first, "the disk of its member hangs", second, third)
		})
	})
	keepsRole(t, store, first, func() {
		store.Leader(t).Kill()
		insert(t, first, "the leader of the store was killed", second, third)
	})
	store.Start(t) // patronictl asks only the first of the hosts, which may be down
	keepsRole(t, store, first, func() {
		enableUsers(t, store, first)
		insert(t, first, "users were enabled", second, third)
	})
	keepsRole(t, store, first, func() {
		store.Kill() // with all tokens
		cluster.Eventually(t, limit, func() error {
			if status, err := first.get(t, "/patroni"); err != nil || !strings.Contains(status, `"failsafe_mode_is_active": true`) {
				return errors.Join(err, errors.New("the primary has not noticed that the store is down: "+status))
			}
			return nil
		})
		insert(t, first, "the whole store was killed", second, third)
		store.Start(t)
	})

	run(t, "patronictl", "-c", first.config(), "switchover", "main", "--leader", first.name, "--candidate", second.name, "--force")
	become(t, second, "/primary")
	become(t, first, "/replica")
	insert(t, second, "switchover", first, third)

	second.kill(t)
	next, other := first, third
	cluster.Eventually(t, limit, func() error {
		if _, err := first.get(t, "/primary"); err == nil {
			return nil
		}
		_, err := third.get(t, "/primary")
		if err == nil {
			next, other = third, first
		}
		return err
	})
	insert(t, next, "failover", other)
	second.start(t)
	insert(t, next, "the old primary is back", first, second, third)
}

// enableUsers executes the commands of examples/patroni/README.md that create a user for Patroni, and enables
// authentication.
func enableUsers(t *testing.T, store *cluster.Cluster, p *patroni) {
	t.Helper()
	const functions = `program=$1 endpoints=$2 config=$3
coordd() { "$program" "$@" --endpoints "$endpoints" --command-timeout 1m; }
patronictl() { shift 2; command patronictl -c "$config" "$@"; }
`
	script := functions + guide(t, "sh", "user add patroni") + "coordd user add root:secret\n" + guide(t, "sh", "coordd auth enable")
	run(t, "sh", "-euc", script, "sh", cluster.Program(t), strings.Join(store.Endpoints(), ","), p.config())
}

// become waits until Patroni answers path with success.
func become(t *testing.T, p *patroni, path string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := cluster.Poll(ctx, limit, func() error {
		select {
		case <-p.exited:
			cancel()
			return fmt.Errorf("Patroni of %s has ended", p.name)
		default:
		}
		_, err := p.get(t, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s answers %s", p.name, path)
}

// insert adds a row, and waits until the other servers have all rows.
func insert(t *testing.T, primary *patroni, text string, others ...*patroni) {
	t.Helper()
	const all = "SELECT string_agg(text, ', ' ORDER BY text) FROM rows"
	var want string
	cluster.Eventually(t, limit, func() (err error) {
		want, err = primary.query(t, "CREATE TABLE IF NOT EXISTS rows (text text PRIMARY KEY); INSERT INTO rows VALUES ('"+text+"') ON CONFLICT DO NOTHING; "+all)
		return err
	})
	for _, p := range others {
		cluster.Eventually(t, limit, func() error {
			got, err := p.query(t, all)
			if err == nil && got != want {
				err = fmt.Errorf("%s has the rows %s; the primary has %s", p.name, got, want)
			}
			return err
		})
	}
	t.Logf("%s: rows %s", primary.name, want)
}

// keepsRole expects that a server is the primary before, during and after a failure of the store.
func keepsRole(t *testing.T, store *cluster.Cluster, primary *patroni, failure func()) {
	t.Helper()
	etcd, err := clientv3.New(clientv3.Config{Endpoints: store.Endpoints(), Username: "root", Password: "secret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	get := func(key string) (kv struct{ create, mod, now int64 }) {
		cluster.Eventually(t, limit, func() error {
			resp, err := etcd.Get(t.Context(), "/service/main/"+key)
			if err == nil && len(resp.Kvs) == 0 {
				err = fmt.Errorf("the key %s does not exist", key)
			}
			if err == nil {
				kv.create, kv.mod, kv.now = resp.Kvs[0].CreateRevision, resp.Kvs[0].ModRevision, resp.Header.Revision
			}
			return err
		})
		return kv
	}
	leader := get("leader")
	timeline, err := primary.timeline(t)
	if err != nil || timeline == 0 {
		t.Fatalf("%s is not the primary: %v", primary.name, err)
	}
	failure()
	// The primary writes its position after it has renewed its lease.
	now := get("status").now
	insert(t, primary, fmt.Sprint("revision ", now))
	cluster.Eventually(t, limit, func() error {
		if get("status").mod <= now {
			return fmt.Errorf("%s has not written its position", primary.name)
		}
		return nil
	})
	if after := get("leader"); after.create != leader.create {
		t.Fatalf("%s lost the key of the leader, which was created again in revision %d", primary.name, after.create)
	}
	if now, err := primary.timeline(t); err != nil || now != timeline {
		t.Fatalf("%s was the primary on timeline %d, and now is on timeline %d: %v", primary.name, timeline, now, err)
	}
}
