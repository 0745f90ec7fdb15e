package embed_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/recovery/etcddata"
)

// All three members have the same ids. The last one is as an older release creates it.
func TestWALOfAnotherDirectory(t *testing.T) {
	start := func(d datadir.Dir) error {
		cfg := embed.NewConfig()
		cfg.Dir, cfg.WALDir, cfg.UnsafeNoFsync = d.Root, d.WAL, true
		n, err := embed.Start(t.Context(), cfg)
		if err != nil {
			return err
		}
		defer n.Close()
		return n.WaitReady(t.Context())
	}
	var dirs [3]datadir.Dir
	for i := range dirs {
		dirs[i] = datadir.Dir{Root: t.TempDir(), WAL: t.TempDir()}
		if err := start(dirs[i]); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{dirs[2].Member(), dirs[2].WAL} {
		if err := os.Remove(filepath.Join(dir, "pair")); err != nil {
			t.Fatal(err)
		}
	}
	for i, own := range dirs {
		mixed := datadir.Dir{Root: own.Root, WAL: dirs[(i+1)%len(dirs)].WAL}
		_, _, checked := mixed.CheckWAL()
		_, exported := etcddata.Export(t.Context(), []datadir.Dir{mixed}, filepath.Join(t.TempDir(), "db"))
		for _, err := range []error{start(mixed), checked, exported} {
			if err == nil || !strings.Contains(err.Error(), "use the --wal-dir") {
				t.Errorf("directory %d with another WAL: %v", i, err)
			}
		}
		if err := start(own); err != nil {
			t.Errorf("directory %d with its own WAL: %v", i, err)
		}
	}
}
