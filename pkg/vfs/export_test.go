package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// The tests of package vfs_test use these names. They are outside this package because they import simfs.
const BlockSize = blockSize

var (
	WriteText    = write
	Content      = content
	NewFile      = file
	Block        = block
	WriteDurably = writeSync
)

func write(t testing.TB, f File, off int64, s string) {
	t.Helper()
	n, err := f.WriteAt([]byte(s), off)
	if err != nil || n != len(s) {
		t.Fatalf("wrote %d bytes of %d: %v", n, len(s), err)
	}
}

// content returns the content of a file, or "-" if it is missing.
func content(t testing.TB, fsys FS, name string) string {
	t.Helper()
	f, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "-"
	}
	must.OK(t, err)
	size, err := f.Size()
	must.OK(t, err)
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); n != len(b) {
		t.Fatal(err)
	}
	must.OK(t, f.Close())
	return string(b)
}

func file(t testing.TB, fsys FS, name, s string, sync bool) File {
	t.Helper()
	f, err := fsys.Create(name)
	must.OK(t, err)
	write(t, f, 0, s)
	if sync {
		must.OK(t, f.Sync())
	}
	return f
}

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
