package vfs_test

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// All implementations follow the contract of FS and File.
func TestContract(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{
		"os": vfs.OS(), "mem": simfs.NewMem(), "faults": simfs.WithFaults(simfs.NewMem(), &simfs.Plan{}),
	} {
		t.Run(name, func(t *testing.T) { testContract(t, fsys, filepath.Join(t.TempDir(), "a", "b")) })
	}
}

func testContract(t *testing.T, fsys vfs.FS, dir string) {
	p := func(s string) string { return filepath.Join(dir, s) }
	if _, err := fsys.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("stat of nothing: %v", err)
	}
	must.OK(t, fsys.MkdirAll(dir))
	must.OK(t, fsys.MkdirAll(dir))
	if info, err := fsys.Stat(dir); err != nil || !info.Dir || info.Size != 0 {
		t.Fatalf("stat of a directory: %+v, %v", info, err)
	}
	for op, err := range map[string]error{
		"open": second(fsys.Open(p("x"))), "open rw": second(fsys.OpenReadWrite(p("x"))), "remove": fsys.Remove(p("x")),
		"rename": fsys.Rename(p("x"), p("y")), "list": second(fsys.List(p("x"))), "sync dir": fsys.SyncDir(p("x")), "create": second(fsys.Create(p("x/y"))),
	} {
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s of a missing name: %v", op, err)
		}
	}
	f := vfs.NewFile(t, fsys, p("one"), "hello", true)
	vfs.WriteText(t, f, 8, "x")
	if got := vfs.Content(t, fsys, p("one")); got != "hello\x00\x00\x00x" {
		t.Fatalf("content is %q", got)
	}
	must.OK(t, f.Truncate(4))
	must.OK(t, f.Preallocate(2)) // does not shorten the file
	must.OK(t, f.Preallocate(6))
	if got := vfs.Content(t, fsys, p("one")); got != "hell\x00\x00" {
		t.Fatalf("content is %q", got)
	}
	buf := make([]byte, 4)
	if n, err := f.ReadAt(buf, 4); n != 2 || err != io.EOF {
		t.Fatalf("read at the end: %d, %v", n, err)
	}
	if n, err := f.ReadAt(nil, 0); n != 0 || err != nil {
		t.Fatalf("read of nothing: %d, %v", n, err)
	}
	must.OK(t, fsys.Rename(p("one"), p("two")))
	must.OK(t, vfs.NewFile(t, fsys, p("three"), "3", true).Close())
	// Windows replaces a file only after it was closed.
	staysOpen := runtime.GOOS != "windows"
	if !staysOpen {
		must.OK(t, f.Close())
	}
	must.OK(t, fsys.Rename(p("three"), p("two"))) // replaces the file
	must.OK(t, fsys.SyncDir(dir))
	if got, err := fsys.List(dir); err != nil || strings.Join(got, " ") != "two" {
		t.Fatalf("list: %v, %v", got, err)
	}
	if staysOpen {
		vfs.WriteText(t, f, 0, "still usable")
		must.OK(t, f.Close())
	}
	if info, err := fsys.Stat(p("two")); err != nil || info != (vfs.Info{Size: 1}) {
		t.Fatalf("stat: %+v, %v", info, err)
	}
	must.OK(t, fsys.Remove(p("two")))
	if got := vfs.Content(t, fsys, p("two")); got != "-" {
		t.Fatalf("removed file has %q", got)
	}
	ro := vfs.NewFile(t, fsys, p("ro"), "r", false)
	must.OK(t, ro.Close())
	ro, err := fsys.Open(p("ro"))
	must.OK(t, err)
	if _, err := ro.WriteAt([]byte("w"), 0); err == nil {
		t.Error("wrote to a file opened for reading")
	}
	must.OK(t, ro.Close())
	if err := ro.Sync(); err == nil {
		t.Error("used a closed file")
	}
	testLock(t, fsys, p("lock"))
}

func testLock(t *testing.T, fsys vfs.FS, name string) {
	lock, err := fsys.Lock(name)
	must.OK(t, err)
	if _, err := fsys.Lock(name); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("locked twice: %v", err)
	}
	must.OK(t, lock.Close())
	lock, err = fsys.Lock(name)
	must.OK(t, err)
	must.OK(t, lock.Close())
}

func second[T any](_ T, err error) error { return err }
