package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
)

// WriteSync of whole blocks uses the second handle, if the file system supports that and there are
// no other unsynced changes. After a failure of that handle, it is not used again.
func TestDirect(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f")
	made, err := OS().Create(name)
	must.OK(t, err)
	f := made.(*osFile)
	write(t, f, 0, "x")
	writeSync(t, f, 0, block('a'))
	if f.direct.tried || f.unsynced.Load() {
		t.Fatal("went past what was written before, or left it")
	}
	writeSync(t, f, 0, block('b'))
	if !f.direct.tried {
		t.Fatal("did not try")
	}
	if f.direct.file == nil {
		t.Skip("this file system cannot do it")
	}
	must.OK(t, f.direct.file.Close())
	writeSync(t, f, 0, block('c'))
	if f.direct.file != nil {
		t.Error("kept a handle that fails")
	}
	writeSync(t, f, blockSize, block('d'))
	if got := content(t, OS(), name); got != string(block('c'))+string(block('d')) {
		t.Error("the file has another content")
	}
	must.OK(t, f.Close())
}

// Direct writes are used only where asynchronous O_DSYNC writes are durable with every kernel.
func TestSyncsDirectWrites(t *testing.T) {
	for name, c := range map[string]struct {
		magic uint32
		want  bool
	}{
		"ext4":    {unix.EXT4_SUPER_MAGIC, true},
		"XFS":     {unix.XFS_SUPER_MAGIC, true},
		"btrfs":   {unix.BTRFS_SUPER_MAGIC, false},
		"FUSE":    {unix.FUSE_SUPER_MAGIC, false},
		"NFS":     {unix.NFS_SUPER_MAGIC, false},
		"overlay": {unix.OVERLAYFS_SUPER_MAGIC, false},
		"f2fs":    {unix.F2FS_SUPER_MAGIC, false},
		"ZFS":     {0x2fc12fc1, false},
		"unknown": {0, false},
	} {
		if got := syncsDirectWrites(c.magic); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAligned(t *testing.T) {
	for _, n := range []int{0, 1, blockSize, 5 * blockSize} {
		b := Aligned(n)
		if len(b) != 0 || cap(b) != n {
			t.Errorf("length %d and room for %d bytes, want %d", len(b), cap(b), n)
		}
		if b = append(b, make([]byte, n)...); n%blockSize == 0 && n > 0 && (!aligned(b, blockSize) || aligned(b, 512) || aligned(b[1:], 0)) {
			t.Errorf("%d bytes are not told from others", n)
		}
	}
}
