package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/tests/cluster"
)

// TestUndoRestore returns to the old directories after a mistaken restore, with the command recover. The
// restore uses the long clock, and the old data the short one. So a recovery alone would lower the revision.
func TestUndoRestore(t *testing.T) {
	testlong.Skip(t)
	c, ctx := cluster.New(t, 3), t.Context()
	c.AwaitLevel(t)
	first, client := c.Members[0], c.Etcd(t)
	backup := save(t, first)
	first.Stop()
	must.Get(c.Etcd(t, 1, 2).Put(ctx, "last", "not on m1"))(t)
	c.Kill()
	var old, founders []string
	for _, m := range c.Members {
		founders = append(founders, m.Name+"="+m.PeerURL)
	}
	for i, m := range c.Members {
		old = append(old, filepath.Join(t.TempDir(), m.Name))
		must.Get(0, os.Rename(m.Dir, old[i]))(t)
		run(t, "snapshot", "restore", backup, "--revision-digits=16", "--data-dir", m.Dir, "--name", m.Name,
			"--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster", strings.Join(founders, ","))
	}
	undo := func(from ...string) []string {
		return []string{"recover", "--data-dir", first.Dir, "--instead-of", first.Dir, "--from", strings.Join(from, ",")}
	}
	refused(t, []string{"has never served"}, undo(old...)...)
	c.Start(t)
	high := must.Get(client.Put(ctx, "k", "restored"))(t).Header.Revision
	watch := client.Watch(ctx, "k", clientv3.WithRev(high))
	next := func() clientv3.WatchResponse {
		t.Helper()
		select {
		case r := <-watch:
			return r
		case <-time.After(limit):
			t.Fatal("the watcher gets neither an event nor an error")
			return clientv3.WatchResponse{}
		}
	}
	if r := next(); len(r.Events) != 1 {
		t.Fatalf("the watcher gets %+v", r)
	}
	refused(t, []string{"in use"}, undo(old...)...)
	c.Kill()

	refused(t, []string{"revision would fall", "--instead-of"}, "recover", "--data-dir", old[0], "--from", old[1])
	refused(t, []string{"at least 2 of its 3"}, undo(old[0])...)
	refused(t, []string{"same cluster"}, undo(c.Members[1].Dir, c.Members[2].Dir)...)
	refused(t, []string{"are swapped"}, "recover", "--data-dir", filepath.Join(t.TempDir(), "new"), "--instead-of", old[0], "--from", c.Members[1].Dir+","+c.Members[2].Dir)
	refused(t, []string{"has the restored member"}, undo(first.Dir)...)
	refused(t, []string{"revisions cannot fall"}, append(undo(old...), "--revision-digits=14")...)
	t.Log(run(t, undo(old[0], old[1])...))
	first.Restart(t)
	one := connect(t, first.ClientURL)
	if got := must.Get(one.Get(ctx, "", clientv3.WithPrefix()))(t); got.Count != 1 || string(got.Kvs[0].Key) != "last" || got.Header.Revision <= high {
		t.Errorf("got %v after revision %d", got, high)
	}
	if r := next(); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Errorf("the watcher gets %+v", r)
	}

	second := c.Members[1]
	must.Get(0, os.RemoveAll(second.Dir))(t)
	must.Get(one.MemberAdd(ctx, []string{second.PeerURL}))(t)
	second.Use(cluster.Program(t), "--initial-cluster-state=existing", "--initial-cluster="+strings.Join(founders[:2], ","))
	second.Restart(t)
	must.Get(one.Put(ctx, "k", "again"))(t)
	(&cluster.Cluster{Members: c.Members[:2]}).SameHash(t, limit)
	run(t, "snapshot", "verify", save(t, second))
}
