// Package atomicfile creates or replaces a file atomically and durably, by renaming a temporary file.
package atomicfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/disk/osfile"
	"github.com/coordd/coordd/internal/disk/scratch"
	"github.com/coordd/coordd/pkg/vfs"
)

// Replace calls fill, which writes to the new file temp. Then it syncs and closes temp, calls check unless that is nil,
// renames temp to path, and syncs the directory of path. If a step up to the rename fails, Replace closes and deletes
// temp, and the file at path is unchanged.
func Replace(path string, temp *os.File, fill func() error, check func(temp string) error) error {
	defer scratch.Track(temp.Name())()
	err := fill()
	if err == nil {
		err = temp.Sync()
	}
	if err = errors.Join(err, temp.Close()); err == nil && check != nil {
		err = check(temp.Name())
	}
	if err == nil {
		if err = osfile.Rename(temp.Name(), path); err != nil {
			err = fmt.Errorf("cannot rename the file: %w", err)
		}
	}
	if err != nil {
		_ = os.Remove(temp.Name()) // the first error matters
		return err
	}
	if err := vfs.OS().SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("cannot make the name of %s durable: %w", path, err)
	}
	return nil
}
