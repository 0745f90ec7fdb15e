package revert

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/keyspace"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestSnapshotBehindOpaqueProxy(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	c := n.Client()
	// These two keys differ only in their namespace.
	must.Get(c.Txn(ctx).Then(client.OpPut("c/a", "1"), client.OpPut("shop/c/a", "1")).Commit())(t)
	must.Get(c.Put(ctx, "c/b", "1"))(t)
	stream := must.Get(c.Snapshot(ctx, ""))(t)
	path := filepath.Join(t.TempDir(), "db")
	must.OK(t, os.WriteFile(path, must.Get(io.ReadAll(stream))(t), 0o600), stream.Close())
	file := must.Get(OpenSnapshot(ctx, path, nil))(t)
	defer file.Close()

	check := func(hidden string, want error) {
		t.Helper()
		proxied := must.Get(client.NewFromConn(testnode.Opaque(namespace.Conn(n.Conn(), hidden))))(t)
		defer proxied.Close()
		old, err := file.state(ctx, browse.HistoryKeys{Client: proxied, Key: "c/", Prefix: true, Timeout: time.Minute}, 0)
		if !errors.Is(err, want) || err == nil && old.count != 2 {
			t.Errorf("namespace %q: got %d keys and %v, want %v", hidden, old.count, err, want)
		}
	}
	deleted := must.Get(c.Delete(ctx, "c/", client.WithPrefix()))(t)
	check("", nil)
	check("shop/", keyspace.ErrUnknown)
	must.Get(c.Compact(ctx, deleted.Header.Revision))(t)
	check("", nil)
	check("shop/", keyspace.ErrUnknown)
	check("empty/", keyspace.ErrUnknown)
}
