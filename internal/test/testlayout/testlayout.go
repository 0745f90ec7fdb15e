// Package testlayout compares data directories with the table of package layout.
package testlayout

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

// Check fails the test if the data directory or that of the WAL has a file that the table lacks.
func Check(t testing.TB, d datadir.Dir) {
	t.Helper()
	checkFolder(t, d.Root, layout.InRoot)
	if d.WAL != "" {
		checkFolder(t, d.WAL, layout.InWAL)
	}
}

func checkFolder(t testing.TB, dir string, in layout.Folder) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !listed(in, e.Name()) {
			t.Errorf("the table in datadir/layout lacks %s: add a row", path)
		} else if inner, ok := folder(in, e.Name()); ok && e.IsDir() {
			checkFolder(t, path, inner)
		}
	}
}

// listed reports whether a file has a row, or is a temporary or damaged version of one that has.
func listed(in layout.Folder, name string) bool {
	if in == layout.InNew && listed(layout.InMember, name) {
		return true
	}
	fate := func(name string) layout.Fate { return layout.AutoRejoin.Fate(in, name) }
	return fate(name) != layout.Unlisted ||
		fate(strings.TrimSuffix(name, vfs.StateTempSuffix)) != layout.Unlisted ||
		fate(strings.TrimSuffix(name, layout.DamagedSuffix)) == layout.SetAside
}

// folder returns the kind of a directory. ok is false if the table does not describe its contents.
func folder(parent layout.Folder, name string) (_ layout.Folder, ok bool) {
	kept := strings.HasPrefix(name, layout.KeptPrefix)
	switch {
	case name == layout.WAL, kept && parent == layout.InWAL:
		return layout.InWAL, true
	case name == layout.Member, name == layout.OldMember, kept:
		return layout.InMember, true
	case name == layout.Snap:
		return layout.InSnap, true
	case name == layout.NewMember:
		return layout.InNew, true
	}
	return 0, false
}

// file is a file from before a swap.
type file struct {
	path string
	info fs.FileInfo
	want layout.Fate
}

// CheckSwap calls run, and fails the test unless each file of the stopped member in d meets the fate in its row. It
// first creates an empty file for each row that has none. The WAL must be in the data directory.
func CheckSwap(t *testing.T, d datadir.Dir, swap layout.Swap, run func()) {
	t.Helper()
	var files []file
	folders := map[layout.Folder]string{layout.InMember: d.Member(), layout.InSnap: d.Snap(), layout.InWAL: d.WALDir()}
	for in, dir := range folders {
		fill(t, dir, in)
		for _, e := range must.Get(os.ReadDir(dir))(t) {
			if e.IsDir() {
				continue
			}
			// The link keeps a new file from getting the identity of a deleted one.
			path, link := filepath.Join(dir, e.Name()), filepath.Join(t.TempDir(), "link")
			must.OK(t, os.Link(path, link))
			files = append(files, file{path, must.Get(os.Stat(link))(t), swap.Fate(in, e.Name())})
		}
	}
	run()
	for _, f := range files {
		if got := f.fate(t, d.Root); got != f.want {
			t.Errorf("%s has met fate %d, and its row says %d", f.path, got, f.want)
		}
	}
	Check(t, d)
}

// fill creates the missing files of a folder.
func fill(t *testing.T, dir string, in layout.Folder) {
	example := strings.NewReplacer("[0-9a-f]", "0", "*", "1")
	// This omits the rows that only a separate WAL directory has.
	for _, fate := range []layout.Fate{layout.SetAside, layout.Carried} {
		for _, pattern := range layout.Rebuild.Names(in, fate) {
			if len(must.Get(fs.Glob(os.DirFS(dir), pattern))(t)) == 0 {
				must.OK(t, os.WriteFile(filepath.Join(dir, example.Replace(pattern)), nil, 0o600))
			}
		}
	}
}

// fate returns what has become of the file in a data directory.
func (f file) fate(t *testing.T, root string) layout.Fate {
	var now string
	must.OK(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && os.SameFile(info, f.info) {
			now = path
		}
		return err
	}))
	_, missing := os.Stat(f.path)
	switch {
	case now == "":
		return layout.Deleted
	case now == f.path:
		return layout.Stays
	case f.want == layout.Carried && missing == nil:
		return layout.Carried
	}
	return layout.SetAside
}
