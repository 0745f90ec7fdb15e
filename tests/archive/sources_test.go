package archive

import (
	"archive/tar"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// packed returns a tar file with a directory.
func packed(t *testing.T, dir string) string {
	f := must.Get(os.Create(filepath.Join(t.TempDir(), "copy.tar")))(t)
	w := tar.NewWriter(f)
	must.OK(t, w.AddFS(os.DirFS(dir)), w.Close(), f.Close())
	return f.Name()
}

// The last write is only in the WAL within the file.
func TestTarFileIsTheDirectoryOfItsMember(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1, "--backend-batch-interval", "1h")
	m := c.Members[0]
	put(t, c.Native(t), "k", "old")
	m.Stop()
	c.Start(t)
	put(t, c.Native(t), "k", "in the WAL")
	m.Kill()
	file := packed(t, m.Dir)
	must.OK(t, os.RemoveAll(filepath.Join(m.Dir, "member", "wal")))
	withoutWAL := packed(t, m.Dir)
	wipe(t, m)

	get := []string{"--", cluster.Program(t), "get", "k"}
	prints(t, "in the WAL", append([]string{"backup", "open", file}, get...)...)
	prints(t, "may lack the latest writes", append([]string{"backup", "open", withoutWAL}, get...)...)
	refused(t, "there is no WAL of coordd in "+withoutWAL, rebuildOn(m, "--from", withoutWAL)...)
	prints(t, "Take the directory "+file, rebuildOn(m, "--from", file, "--force")...)
	m.Restart(t)
	wantEverywhere(t, c, "in the WAL")

	put(t, c.Native(t), "k", "mistake")
	run(t, nil, "revert", "k", "--from-snapshot", file, "--yes", "--endpoints", m.ClientURL)
	wantEverywhere(t, c, "in the WAL")
}
