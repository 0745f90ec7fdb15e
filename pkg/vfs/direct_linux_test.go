package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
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

// Direct writes are used only where O_DSYNC writes are known to be durable with every kernel.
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

// On an unknown file system, WriteSync writes through the page cache and flushes.
func TestUnknownFileSystem(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "vfs")
	if err != nil {
		t.Skip(err)
	}
	defer func() { must.OK(t, os.RemoveAll(dir)) }()
	made, err := OS().Create(filepath.Join(dir, "f"))
	must.OK(t, err)
	f := made.(*osFile)
	writeSync(t, f, 0, block('a'))
	if f.direct.file != nil {
		t.Error("it is written past the page cache")
	}
	if got := content(t, OS(), f.Name()); got != string(block('a')) {
		t.Error("the file has another content")
	}
	must.OK(t, f.Close())
}

// directFile returns a file whose durable writes are direct, and its name. It skips the test if
// the system does not support them.
func directFile(t *testing.T) (*osFile, string) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "f")
	made, err := OS().Create(name)
	must.OK(t, err)
	f := made.(*osFile)
	t.Cleanup(func() { _ = f.Close() })
	writeSync(t, f, 0, block('0'))
	if f.direct.file == nil {
		t.Skip("this file system cannot do it")
	}
	return f, name
}

// Each of several concurrent writes is in the file, or has failed because the file was closed.
func TestDirectWritesBesideClose(t *testing.T) {
	const writers, each = 4, 40
	f, name := directFile(t)
	var written [writers]int
	var all sync.WaitGroup
	half := make(chan struct{}, writers)
	for w := range writers {
		all.Go(func() {
			for i := range each {
				if i == each/2 {
					half <- struct{}{}
				}
				n, err := f.WriteSync(block(byte('a'+w)), int64(i*writers+w)*blockSize)
				if err != nil {
					if !errors.Is(err, os.ErrClosed) {
						t.Errorf("writer %d, block %d: %v", w, i, err)
					}
					return
				}
				if n != blockSize {
					t.Errorf("writer %d, block %d: %d bytes and no error", w, i, n)
				}
				written[w] = i + 1
			}
		})
	}
	<-half
	must.OK(t, f.Close())
	all.Wait()
	got := content(t, OS(), name)
	for w, blocks := range written {
		for i := range blocks {
			at := (i*writers + w) * blockSize
			if len(got) < at+blockSize || got[at:at+blockSize] != string(block(byte('a'+w))) {
				t.Fatalf("writer %d was told that block %d is written, and it is not", w, i)
			}
		}
	}
}
