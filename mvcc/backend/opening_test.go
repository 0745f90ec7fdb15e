package backend

import (
	"errors"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// checkFile calls checkAtOpen for the file at path. prepare may change the options.
func checkFile(t *testing.T, path string, flags int, prepare func(f *os.File, o *Options)) error {
	f, err := os.OpenFile(path, flags, 0)
	must.OK(t, err)
	defer f.Close()
	info, err := f.Stat()
	must.OK(t, err)
	b := newBackend(path, quick().withDefaults())
	defer b.dropUnchecked()
	b.o.NoSync, b.o.FreeSpace = false, func(string) (int64, error) { return 1 << 40, nil }
	prepare(f, &b.o)
	return b.checkAtOpen(f, info.Size())
}

// Open can do without the freelist, but must not continue after a failed fsync. Closing the file makes that fail.
func TestOpenReportsFailedSync(t *testing.T) {
	path := savedFile(t, 10, func(int64) int { return freelistFrom / 10 })
	err := checkFile(t, path, os.O_RDWR, func(f *os.File, o *Options) {
		o.CheckRow = func(RowID, []byte) error { _ = f.Close(); return nil }
	})
	if !errors.Is(err, errSync) || errors.Is(err, errDamaged) {
		t.Errorf("with a saved index: %v", err)
	}
	must.OK(t, os.Remove(IndexPath(path))) // it was not refused

	err = checkFile(t, path, os.O_RDWR, func(f *os.File, o *Options) {
		o.FreeSpace = func(string) (int64, error) { return 1 << 40, f.Close() }
	})
	if !errors.Is(err, errSync) || errors.Is(err, errDamaged) {
		t.Errorf("without a saved index: %v", err)
	}

	if err := checkFile(t, path, os.O_RDONLY, func(*os.File, *Options) {}); err != nil {
		t.Errorf("a freelist that cannot be written: %v", err)
	}
}
