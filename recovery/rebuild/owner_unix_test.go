//go:build unix

package rebuild

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// service is the user who runs the member.
var service = owner{uid: 4711, gid: 4712}

// needRoot skips the test after an error, or fails it if COORDD_TEST_ROOT is "required".
func needRoot(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if os.Getenv("COORDD_TEST_ROOT") == "required" {
		t.Fatal("this test needs root:", err)
	}
	t.Skip("this test needs root:", err)
}

// checkOwner checks the owner of a directory and its contents.
func checkOwner(t *testing.T, dir string, want owner) {
	t.Helper()
	must.OK(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && ownerOfFile(info) != want {
			t.Errorf("%s belongs to %v, want %v", path, ownerOfFile(info), want)
		}
		return err
	}))
}

func TestGiveToOwner(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), WAL: t.TempDir()}
	needRoot(t, service.give(d.Root, d.Root))
	must.OK(t, os.MkdirAll(d.Data(), 0o700))
	must.OK(t, GiveToOwner(d))
	checkOwner(t, d.Root, service)
	checkOwner(t, d.WAL, service)

	other := t.TempDir()
	before := ownerOfFile(must.Get(os.Stat(other))(t))
	d.WAL = filepath.Join(d.Root, "wal")
	must.OK(t, os.Symlink(other, d.WAL))
	if GiveToOwner(d) == nil {
		t.Error("a link in the user's directory has caused no error")
	}
	checkOwner(t, other, before)
}

func TestNewFilesGetTheOwner(t *testing.T) {
	testenv.SkipLong(t)
	for name, change := range map[string]func(d datadir.Dir) error{
		"usual":               func(datadir.Dir) error { return nil },
		"mount point of root": func(d datadir.Dir) error { return os.Chown(d.Root, 0, 0) },
		"WAL disk of root":    func(d datadir.Dir) error { return os.Chown(d.WAL, 0, 0) },
		"no WAL directory":    func(d datadir.Dir) error { return os.RemoveAll(d.WAL) },
		"restore by root": func(d datadir.Dir) error {
			return os.MkdirAll(filepath.Join(d.Root, layout.NewMember, "snap", "db"), 0o700)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := datadir.Dir{Root: t.TempDir(), WAL: t.TempDir()}
			putEmbedded(t, d)
			needRoot(t, service.give(d.Root, d.Root))
			must.OK(t, service.give(d.WAL, d.WAL), change(d))
			must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Use: d.Root, Force: true}))(t)
			checkOwner(t, d.Member(), service)
			checkOwner(t, d.WAL, service)
			if layout.MayExist(filepath.Join(d.Root, layout.NewMember)) {
				t.Error("the staged directory is left")
			}
		})
	}
}
