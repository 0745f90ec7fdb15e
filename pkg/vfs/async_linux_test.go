package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
)

// quick returns a file whose durable writes are asynchronous, and its name. It skips the test if
// the system does not support them.
func quick(t *testing.T) (*osFile, string) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "f")
	made, err := OS().Create(name)
	must.OK(t, err)
	f := made.(*osFile)
	t.Cleanup(func() { _ = f.Close() })
	writeSync(t, f, 0, block('0'))
	if f.direct.async == nil {
		t.Skip("this file system, or the system, cannot do it")
	}
	return f, name
}

func TestAsync(t *testing.T) {
	f, name := quick(t)
	big := Aligned(64 * blockSize)
	for i := range 64 {
		big = append(big, block(byte('A'+i%26))...)
	}
	if n, err := f.WriteSync(nil, 0); n != 0 || err != nil {
		t.Errorf("nothing: %d bytes, %v", n, err)
	}
	for i := range 50 {
		writeSync(t, f, 0, big)
		writeSync(t, f, int64(64+i)*blockSize, block('x'))
	}
	if f.direct.async == nil || f.direct.async.kernel == 0 {
		t.Fatal("gave the way up though nothing was wrong")
	}
	if got := content(t, OS(), name); len(got) != (64+50)*blockSize || got[:len(big)] != string(big) {
		t.Error("the file has another content")
	}
}

// Without asynchronous writes, or when they stop working, WriteSync uses synchronous ones.
func TestAsyncRefused(t *testing.T) {
	for name, refuse := range map[string]func(*osFile){
		"never had one":  func(f *osFile) { f.direct.async.close(); f.direct.async = nil },
		"lost it":        func(f *osFile) { f.direct.async.close() },
		"refuses writes": func(f *osFile) { _, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, f.direct.async.kernel, 0, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			f, path := quick(t)
			refuse(f)
			writeSync(t, f, 0, block('a'))
			writeSync(t, f, blockSize, block('b'))
			if f.direct.file == nil {
				t.Error("does without the second handle, too")
			}
			if got := content(t, OS(), path); got != string(block('a'))+string(block('b')) {
				t.Error("the file has another content")
			}
		})
	}
}

// Close does not wait until the kernel has destroyed the context, which takes 30 ms. The WAL closes
// a file for each new segment, and writes nothing meanwhile.
func TestCloseIsQuick(t *testing.T) {
	best := time.Hour
	for range 10 {
		f, _ := quick(t)
		begin := time.Now()
		must.OK(t, f.Close())
		best = min(best, time.Since(begin))
	}
	if best > 10*time.Millisecond {
		t.Errorf("it takes %v", best)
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

// An error of the disk is returned as it is. Only errors after which nothing was written match
// errAsync.
func TestAsyncErrors(t *testing.T) {
	f, _ := quick(t)
	a := f.direct.async
	if _, err := a.writeAt(f.direct.file, block('a')[1:], 0); !errors.Is(err, unix.EINVAL) || errors.Is(err, errAsync) {
		t.Errorf("a write that the file system refuses: %v", err)
	}
	if n, err := a.writeAt(f.direct.file, block('a'), 0); n != blockSize || err != nil {
		t.Errorf("after it, %d bytes: %v", n, err)
	}
	reader, err := os.Open(f.Name())
	must.OK(t, err)
	defer func() { _ = reader.Close() }()
	if _, err := a.writeAt(reader, block('a'), 0); !errors.Is(err, errAsync) || !errors.Is(err, unix.EBADF) {
		t.Errorf("a file open for reading: %v", err)
	}
	must.OK(t, reader.Close())
	if _, err := a.writeAt(reader, block('a'), 0); !errors.Is(err, errAsync) {
		t.Errorf("a closed file: %v", err)
	}
	a.close()
	a.close()
	if _, err := a.writeAt(f.direct.file, block('a'), 0); !errors.Is(err, errAsync) {
		t.Errorf("a closed place: %v", err)
	}
}

// Concurrent writes follow each other, and Close waits for the present one. Each write is in the
// file or has failed because the file was closed.
func TestAsyncTogether(t *testing.T) {
	const writers, each = 4, 40
	f, name := quick(t)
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
