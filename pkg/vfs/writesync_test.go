package vfs_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// WriteSync writes the same as WriteAt: with and without direct writes, between other writes, and
// after the file was renamed or removed.
func TestWriteSync(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{"os": vfs.OS(), "mem": simfs.NewMem(), "faults": simfs.WithFaults(simfs.NewMem(), &simfs.Plan{})} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must.OK(t, fsys.MkdirAll(dir))
			was, now := filepath.Join(dir, "was"), filepath.Join(dir, "now")
			f, err := fsys.Create(was)
			must.OK(t, err)
			must.OK(t, f.Preallocate(3*vfs.BlockSize))
			vfs.WriteDurably(t, f, vfs.BlockSize, vfs.Block('b'))
			must.OK(t, fsys.Rename(was, now))
			vfs.WriteDurably(t, f, 0, vfs.Block('a'))
			vfs.WriteText(t, f, vfs.BlockSize+1, "not quick")
			vfs.WriteDurably(t, f, 2*vfs.BlockSize+1, []byte("nor this"))
			vfs.WriteDurably(t, f, 3*vfs.BlockSize, vfs.Block('d')) // after the end of the file
			vfs.WriteText(t, f, 3*vfs.BlockSize-1, "c")
			vfs.WriteDurably(t, f, 0, vfs.Block('A'))

			want := make([]byte, 4*vfs.BlockSize)
			copy(want, bytes.Repeat([]byte{'A'}, vfs.BlockSize))
			copy(want[vfs.BlockSize:], bytes.Repeat([]byte{'b'}, vfs.BlockSize))
			copy(want[vfs.BlockSize+1:], "not quick")
			copy(want[2*vfs.BlockSize+1:], "nor this")
			want[3*vfs.BlockSize-1] = 'c'
			copy(want[3*vfs.BlockSize:], bytes.Repeat([]byte{'d'}, vfs.BlockSize))
			if got := vfs.Content(t, fsys, now); got != string(want) {
				t.Fatal("the file has another content")
			}
			must.OK(t, fsys.Remove(now))
			vfs.WriteDurably(t, f, 0, vfs.Block('x'))
			must.OK(t, f.Close())
			if _, err := f.WriteSync(vfs.Block('y'), 0); err == nil {
				t.Error("wrote to a closed file")
			}
		})
	}
}

// A handle for reading refuses WriteSync.
func TestWriteSyncOfReader(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{"os": vfs.OS(), "mem": simfs.NewMem()} {
		dir := t.TempDir()
		must.OK(t, fsys.MkdirAll(dir))
		must.OK(t, vfs.NewFile(t, fsys, filepath.Join(dir, "f"), "r", true).Close())
		f, err := fsys.Open(filepath.Join(dir, "f"))
		must.OK(t, err)
		if _, err := f.WriteSync(vfs.Block('w'), 0); err == nil {
			t.Errorf("%s: wrote to a file opened for reading", name)
		}
		must.OK(t, f.Close())
	}
}
