package ctl

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
)

// The command removes the old files of a member that has caught up, and nothing else. Package server tests when a
// member has caught up.
func TestRemoveDamaged(t *testing.T) {
	tl := newTool(t)
	must.OK(t, tl.node.Close())
	d := datadir.Dir{Root: filepath.Join(tl.dir, "data")}
	moved, foreign := filepath.Join(tl.dir, "wal"), filepath.Join(tl.dir, "foreign")
	must.OK(t, os.CopyFS(foreign, os.DirFS(d.WALDir())))
	must.OK(t, os.Rename(d.WALDir(), moved))
	d.WAL = moved
	old := []string{d.Data() + ".damaged", filepath.Join(moved, "0000000000000001.wal.damaged"), filepath.Join(d.Member(), "standing.damaged")}
	others := []string{
		filepath.Join(moved, "notes.damaged"), filepath.Join(d.Root, "db.damaged"), filepath.Join(d.Snap(), "db.damaged.copy"),
		filepath.Join(foreign, "0000000000000001.wal.damaged"),
	}
	for _, path := range append(old, others...) {
		must.OK(t, os.WriteFile(path, make([]byte, 1024), 0o600))
	}
	must.OK(t, os.WriteFile(filepath.Join(foreign, "pair"), []byte(rand.Text()+"\n"), 0o600))
	others = append(others, d.Data(), filepath.Join(moved, "0000000000000001.wal"), filepath.Join(moved, "pair"))
	expect := func(want int, text string, args ...string) {
		t.Helper()
		out, errOut, code := tl.run(t.Context(), "", append([]string{"remove-damaged"}, args...)...)
		if code != want || !strings.Contains(out+errOut, text) {
			t.Errorf("%v: exit code %d, want %d and %q: %s%s", args, code, want, text, out, errOut)
		}
		for _, path := range old {
			if _, err := os.Stat(path); (err != nil) != (want == 0) {
				t.Errorf("%v: exit code %d, and %s: %v", args, code, path, err)
			}
		}
		for _, path := range others {
			must.Get(os.Stat(path))(t)
		}
	}
	expect(cli.ExitArguments, "--data-dir")
	expect(cli.ExitFailed, "cannot find a member", "--data-dir", tl.dir)
	expect(cli.ExitFailed, "has not caught up", "--data-dir", d.Root, "--wal-dir", moved)
	must.OK(t, d.OldFiles().Mark())
	expect(cli.ExitFailed, "use the --wal-dir", "--data-dir", d.Root)
	expect(cli.ExitFailed, "does not belong", "--data-dir", d.Root, "--wal-dir", foreign)
	expect(0, "(3.0 KiB)", "--data-dir", d.Root, "--wal-dir", moved)
	expect(0, "has no damaged files", "--data-dir", d.Root, "--wal-dir", moved)
	if left := must.Get(filepath.Glob(filepath.Join(d.Member(), "*.damaged")))(t); len(left) > 0 {
		t.Errorf("%v remain", left)
	}
}
