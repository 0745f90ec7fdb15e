//go:build unix

package rebuild

import (
	"os"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
)

func TestGiveToOwner(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), WAL: t.TempDir()}
	user := owner{uid: 4242, gid: 4243}
	if err := os.Chown(d.Root, user.uid, user.gid); err != nil {
		t.Skip("needs root:", err)
	}
	must.OK(t, os.MkdirAll(d.Data(), 0o700))
	must.OK(t, GiveToOwner(d))
	for _, path := range []string{d.Member(), d.Data(), d.WAL} {
		if got := ownerOfFile(must.Get(os.Stat(path))(t)); got != user {
			t.Errorf("%s belongs to %v, want %v", path, got, user)
		}
	}
}
