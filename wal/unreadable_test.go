package wal

import (
	"errors"
	iofs "io/fs"
	"syscall"
	"testing"

	"github.com/coordd/coordd/pkg/vfs"
)

// unlistable is a file system whose directories cannot be read.
type unlistable struct{ vfs.FS }

func (unlistable) List(string) ([]string, error) { return nil, syscall.EIO }

// A log in a directory that cannot be read is neither reported as missing, nor replaced.
func TestUnreadableDirectory(t *testing.T) {
	dir, bad := t.TempDir(), unlistable{vfs.OS()}
	l, err := Create(vfs.OS(), dir, Metadata{MemberID: 1}, Options{})
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if !Exists(bad, dir) {
		t.Error("the log counts as missing")
	}
	_, _, opened := Open(bad, dir, Options{})
	_, read := Read(bad, dir)
	_, created := Create(bad, dir, Metadata{MemberID: 2}, Options{})
	for _, err := range []error{opened, read, created} {
		if !errors.Is(err, syscall.EIO) || errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("got %v", err)
		}
	}
	if rec, err := Read(vfs.OS(), dir); err != nil || rec.Meta.MemberID != 1 {
		t.Errorf("got %+v, %v", rec, err)
	}
}
