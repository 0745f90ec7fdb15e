package vfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// These suffixes name the old file during a replacement.
const (
	replacedSuffix  = ".replaced"
	discardedSuffix = ".discarded-"
)

// ErrIncompleteReplace is wrapped by the error of a replacement that has stopped halfway. The caller must write to
// neither file, because only [RecoverReplace] decides which of them has the name.
var ErrIncompleteReplace = errors.New("the replacement of the file is incomplete")

// ReplaceOpenFile renames the file from to the name to, which may belong to another file. Both may be open through
// [OpenFile], and their handles keep working. After an error other than [ErrIncompleteReplace], nothing has changed.
func ReplaceOpenFile(from, to string) error {
	if renamesOverOpenFiles {
		return Rename(from, to)
	}
	return replaceInSteps(Rename, from, to)
}

// replaceInSteps takes the steps that inuse.go lists. It never renames a file over another one.
func replaceInSteps(rename func(from, to string) error, from, to string) error {
	old := to + replacedSuffix
	if err := rename(to, old); errors.Is(err, fs.ErrNotExist) {
		return rename(from, to)
	} else if err != nil {
		return err
	}
	if err := rename(from, to); err != nil {
		if undoErr := rename(old, to); undoErr != nil {
			return fmt.Errorf("%w: %w; %w", ErrIncompleteReplace, err, undoErr)
		}
		return err
	}
	if err := rename(old, discardedName(to)); err != nil {
		return fmt.Errorf("%w: %w", ErrIncompleteReplace, err)
	}
	deleteDiscarded(to)
	return nil
}

func discardedName(name string) string { return name + discardedSuffix + rand.Text() }

// ReplaceInterrupted reports whether a file is missing because its replacement was interrupted.
func ReplaceInterrupted(name string) bool {
	_, err := os.Lstat(name)
	return errors.Is(err, fs.ErrNotExist) && exists(name+replacedSuffix)
}

// RecoverReplace finishes or undoes an interrupted replacement of a file, if there is one. It does so on every system,
// because the directory may have been copied from Windows.
func RecoverReplace(name string) (err error) {
	switch old := name + replacedSuffix; {
	case ReplaceInterrupted(name):
		err = Rename(old, name)
	case exists(old) && exists(name):
		err = Rename(old, discardedName(name))
	}
	deleteDiscarded(name)
	return err
}

// DeleteDiscarded deletes the former files of a name that [ReplaceOpenFile] could not delete, because they were in use.
func DeleteDiscarded(name string) {
	if !renamesOverOpenFiles {
		deleteDiscarded(name)
	}
}

// deleteDiscarded ignores errors, because the files only take space, and the next call tries again.
func deleteDiscarded(name string) {
	dir := filepath.Dir(name)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(name)+discardedSuffix) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}
