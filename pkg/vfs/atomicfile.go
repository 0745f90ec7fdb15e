package vfs

// This file creates or replaces a file atomically and durably, by renaming a temporary file.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// WriteAtomically calls fill, which writes to the new file temp. Then it syncs and closes temp, calls check unless that
// is nil, renames temp to path, and syncs the directory of path. If a step up to the rename fails, WriteAtomically
// closes and deletes temp, and the file at path is unchanged.
func WriteAtomically(path string, temp *os.File, fill func() error, check func(temp string) error) error {
	defer TrackScratch(temp.Name())()
	err := fill()
	if err == nil {
		err = temp.Sync()
	}
	if err = errors.Join(err, temp.Close()); err == nil && check != nil {
		err = check(temp.Name())
	}
	if err == nil {
		if err = Rename(temp.Name(), path); err != nil {
			err = fmt.Errorf("cannot rename the file: %w", err)
		}
	}
	if err != nil {
		_ = os.Remove(temp.Name()) // the first error matters
		return err
	}
	if err := OS().SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("cannot make the name of %s durable: %w", path, err)
	}
	return nil
}
