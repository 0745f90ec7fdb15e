package secret

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/pkg/userfile"
	"github.com/coordd/coordd/pkg/vfs"
)

// read returns the content of a file that replace can change.
func read(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file, so it cannot be replaced", path)
	}
	return userfile.Read(path)
}

// replace changes the content of a file in one step. mode applies only if the file is new.
func replace(path string, content []byte, mode fs.FileMode) error {
	var old fs.FileInfo
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		path = userfile.FollowLinks(path)
		if old, err = os.Stat(path); err != nil {
			return err
		}
		mode = old.Mode().Perm()
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".tmp")
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return vfs.WriteAtomically(path, f, func() error {
		if old != nil {
			if err := copyOwner(f, old); err != nil {
				return fmt.Errorf("cannot keep the owner and the group of %s: %w; run the command as root", path, err)
			}
		}
		if err := f.Chmod(mode); err != nil {
			return err
		}
		_, err := f.Write(content)
		return err
	}, nil)
}

// fill writes the content of a file durably, and closes it.
func fill(f *os.File, content []byte) error {
	_, err := f.Write(content)
	return cmp.Or(err, f.Sync(), f.Close())
}

func syncParent(path string) error { return vfs.OS().SyncDir(filepath.Dir(filepath.Clean(path))) }
