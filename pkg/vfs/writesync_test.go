package vfs

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// block returns an aligned block of one letter.
func block(letter byte) []byte {
	return append(Aligned(blockSize), bytes.Repeat([]byte{letter}, blockSize)...)
}

func writeSync(t *testing.T, f File, off int64, p []byte) {
	t.Helper()
	if n, err := f.WriteSync(p, off); n != len(p) || err != nil {
		t.Fatalf("wrote %d bytes of %d durably: %v", n, len(p), err)
	}
}

// WriteSync writes the same as WriteAt: with and without direct writes, between other writes, and
// after the file was renamed or removed.
func TestWriteSync(t *testing.T) {
	for name, fsys := range map[string]FS{"os": OS(), "mem": NewMem(), "faults": WithFaults(NewMem(), &Plan{})} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must.OK(t, fsys.MkdirAll(dir))
			was, now := filepath.Join(dir, "was"), filepath.Join(dir, "now")
			f, err := fsys.Create(was)
			must.OK(t, err)
			must.OK(t, f.Preallocate(3*blockSize))
			writeSync(t, f, blockSize, block('b'))
			must.OK(t, fsys.Rename(was, now))
			writeSync(t, f, 0, block('a'))
			write(t, f, blockSize+1, "not quick")
			writeSync(t, f, 2*blockSize+1, []byte("nor this"))
			writeSync(t, f, 3*blockSize, block('d')) // after the end of the file
			write(t, f, 3*blockSize-1, "c")
			writeSync(t, f, 0, block('A'))

			want := make([]byte, 4*blockSize)
			copy(want, bytes.Repeat([]byte{'A'}, blockSize))
			copy(want[blockSize:], bytes.Repeat([]byte{'b'}, blockSize))
			copy(want[blockSize+1:], "not quick")
			copy(want[2*blockSize+1:], "nor this")
			want[3*blockSize-1] = 'c'
			copy(want[3*blockSize:], bytes.Repeat([]byte{'d'}, blockSize))
			if got := content(t, fsys, now); got != string(want) {
				t.Fatal("the file has another content")
			}
			must.OK(t, fsys.Remove(now))
			writeSync(t, f, 0, block('x'))
			must.OK(t, f.Close())
			if _, err := f.WriteSync(block('y'), 0); err == nil {
				t.Error("wrote to a closed file")
			}
		})
	}
}

// A handle for reading refuses WriteSync.
func TestWriteSyncOfReader(t *testing.T) {
	for name, fsys := range map[string]FS{"os": OS(), "mem": NewMem()} {
		dir := t.TempDir()
		must.OK(t, fsys.MkdirAll(dir))
		must.OK(t, file(t, fsys, filepath.Join(dir, "f"), "r", true).Close())
		f, err := fsys.Open(filepath.Join(dir, "f"))
		must.OK(t, err)
		if _, err := f.WriteSync(block('w'), 0); err == nil {
			t.Errorf("%s: wrote to a file opened for reading", name)
		}
		must.OK(t, f.Close())
	}
}

// WriteSync also makes earlier writes of the same handle durable.
func TestWriteSyncSurvivesCrash(t *testing.T) {
	m := NewMem()
	f := file(t, m, "/f", "before", false)
	must.OK(t, m.SyncDir("/"))
	writeSync(t, f, blockSize, block('x'))
	write(t, f, 0, "behind")
	if got := content(t, m.Crash(nil), "/f"); got[:6] != "before" || got[blockSize:] != string(block('x')) {
		t.Errorf("after a crash the file begins with %q and has %d bytes", got[:6], len(got))
	}
}
