package releases

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// compacted is the revision at which fill compacts.
const compacted = 20

// fill writes keys with a history, and leases.
func fill(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	for i := range 60 {
		must(c.Put(ctx, fmt.Sprintf("key\xff%d", i%17), strings.Repeat("v\x00", 100*i)))(t)
		if i%7 == 0 {
			lease := must(c.Grant(ctx, int64(3600+i)))(t).ID
			must(c.Txn(ctx).Then(clientv3.OpDelete(fmt.Sprintf("key\xff%d", i%5)), clientv3.OpPut(fmt.Sprint("leased", i), "", clientv3.WithLease(lease))).Commit())(t)
		}
	}
	must(c.Compact(ctx, compacted))(t)
}

// contents returns the keys, leases, users and roles as sorted lines. With history set, they include
// the keys at each revision.
func contents(t *testing.T, c *clientv3.Client, history bool) (lines []string) {
	t.Helper()
	ctx := t.Context()
	add := func(v ...any) { lines = append(lines, fmt.Sprintln(v...)) }
	now := must(c.Get(ctx, "", clientv3.WithPrefix()))(t)
	add("keys", now.Kvs)
	for rev := int64(compacted - 1); history && rev <= now.Header.Revision; rev++ {
		if then, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(rev)); rev < compacted {
			add("revision", rev, err)
		} else {
			add("revision", rev, must(then, err)(t).Kvs)
		}
	}
	for _, l := range must(c.Leases(ctx))(t).Leases {
		ttl := must(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t)
		add("lease", l.ID, ttl.GrantedTTL, ttl.Keys)
	}
	if c.Username != "" {
		add("authentication", must(c.AuthStatus(ctx))(t).Enabled)
		for _, name := range must(c.UserList(ctx))(t).Users {
			add("user", name, must(c.UserGet(ctx, name))(t).Roles, must(c.RoleGet(ctx, name))(t).Perm)
		}
	}
	slices.Sort(lines)
	return lines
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
	data := must(apply.Open(datadir.Dir{Root: m.Dir}.Data(), apply.Options{Backend: backend.Options{ReadOnly: true}}))(t)
	defer data.Close()
	return data.Members.Origin()
}

func TestOldDataOpenWhole(t *testing.T) {
	for _, r := range append([]*release{first}, rolling...) {
		t.Run(r.commit, func(t *testing.T) {
			old := r.program(t)
			c := cluster.PrepareWith(t, 3, func(m *cluster.Member) { m.Use(old, "--backend-batch-interval=1h") }, often, "--bcrypt-cost=4")
			c.Start(t)
			awaitLevel(t, nil, cmp.Or(r.level, "1"), c.Members...)
			fill(t, c.Etcd(t))
			snapshot, user := filepath.Join(t.TempDir(), "snapshot"), ""
			save := []string{"snapshot", "save", snapshot, "--endpoints", c.Members[0].ClientURL}
			if r.users {
				addUsers(t, c.Etcd(t, 0))
				user, save = "root", append(save, "--user", "root:"+password)
			}
			client := connect(t, nil, user, c.Members[0].ClientURL)
			saved := contents(t, client, false)
			run(t, old, save...)
			must(client.Put(t.Context(), "only in the WAL", "v"))(t)
			want := contents(t, client, true)
			c.Members[0].Stop()
			c.Kill()
			before := originOf(t, c.Members[0])

			for _, m := range c.Members {
				m.Use(cluster.Program(t))
			}
			c.Start(t)
			awaitLevel(t, nil, newest, c.Members...)
			for _, m := range c.Members {
				wantSame(t, contents(t, connect(t, nil, user, m.ClientURL), true), want)
			}
			must(connect(t, nil, user, c.Endpoints()...).Put(t.Context(), "new", "v"))(t)
			c.Kill()
			for _, m := range c.Members {
				if got := originOf(t, m); got == 0 || got != originOf(t, c.Members[0]) || before != 0 && got != before {
					t.Errorf("%s has the origin %x; before the upgrade, it was %x", m.Name, got, before)
				}
			}

			run(t, cluster.Program(t), "snapshot", "verify", snapshot)
			m := restored(t, snapshot)
			m.Restart(t)
			wantSame(t, contents(t, connect(t, nil, user, m.ClientURL), false), saved)
		})
	}
}
