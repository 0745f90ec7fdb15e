package backend

import (
	"bytes"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
)

// Opening a file of large values only for reading reads a small part of it.
func TestOpenReadsNoValues(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{})
	value := bytes.Repeat([]byte("v"), 64<<10)
	for i := range int64(500) {
		b.AppendRow(rev(i+2), false, value)
		if err := b.Commit(Position{Index: uint64(i) + 1}, i%50 == 49); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil || cached(t, f) > 0.1 {
		t.Skip("the system keeps the file in memory")
	}
	open(t, path, Options{ReadOnly: true})
	if part := cached(t, f); part > 0.15 {
		t.Errorf("%.0f %% of the file was read", 100*part)
	}
}

// With a saved index, Open reads hardly any leaves.
func TestOpenSkipsLeaves(t *testing.T) {
	for _, size := range []int{1000, 15_000} {
		path := savedFile(t, int64(16<<20/size), func(int64) int { return size })
		f, err := os.Open(path)
		must.OK(t, err)
		defer f.Close()
		must.OK(t, f.Sync())
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil || cached(t, f) > 0.001 {
			t.Skip("the system keeps the file in memory")
		}
		b := open(t, path, quick())
		total, _ := b.Size()
		info, err := f.Stat()
		must.OK(t, err)
		if part := cached(t, f) * float64(info.Size()) / float64(total); part > 0.05 {
			t.Errorf("values of %d bytes: %.0f %% of the data was read", size, 100*part)
		}
	}
}

// cached returns the part of a file that is in the page cache.
func cached(t *testing.T, f *os.File) float64 {
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must.OK(t, unix.Munmap(data)) }()
	pages := make([]byte, (len(data)+os.Getpagesize()-1)/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	n := 0
	for _, p := range pages {
		n += int(p & 1)
	}
	return float64(n) / float64(len(pages))
}
