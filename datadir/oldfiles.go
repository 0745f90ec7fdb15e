package datadir

// This file renames, finds and removes the files that a member keeps when it rejoins with a new id after damage.
// Package server/boot describes that automatic rejoin.
//
// The old files stay in their directories, with the suffix .damaged. They may be the last copy of some writes until the
// member has caught up with its cluster. The member then creates a mark beside them, and [OldSet.Remove] needs that
// mark. So a removal needs no connection, and works whether the member runs or not.
//
// There are no locks. A running member never opens the old files.

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// ErrNotCaughtUp is the error of [OldSet.Remove] for files that may still be needed.
var ErrNotCaughtUp = errors.New("the member has not caught up with its cluster since its files were damaged")

// OldFiles is a directory with files of a member.
type OldFiles struct {
	fs  vfs.FS
	dir string
	in  layout.Folder
}

// setsAside reports whether a file belongs to one id of the member, and so becomes an old file.
func (s OldFiles) setsAside(name string) bool {
	return layout.AutoRejoin.Fate(s.in, name) == layout.SetAside
}

// OldSet is the directories in which a member may have old files.
type OldSet struct{ WAL, Snap, Member OldFiles }

// OldFiles returns the directories in which the member may have old files.
func (d Dir) OldFiles() OldSet {
	return OldSet{
		OldFiles{d.fs(), d.WALDir(), layout.InWAL},
		OldFiles{vfs.OS(), d.Snap(), layout.InSnap},
		OldFiles{d.fs(), d.Member(), layout.InMember},
	}
}

func (s OldSet) shelves() []OldFiles { return []OldFiles{s.WAL, s.Snap, s.Member} }

// List returns the paths of the old files in the directory.
func (s OldFiles) List() (paths []string, err error) {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if was, ok := strings.CutSuffix(name, layout.DamagedSuffix); ok && s.setsAside(was) {
			paths = append(paths, filepath.Join(s.dir, name))
		}
	}
	return paths, err
}

// Keep renames the files of the member durably. It replaces older files with the same names. It can be repeated until a
// new file is created.
func (s OldFiles) Keep() error {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if path := filepath.Join(s.dir, name); err == nil && s.setsAside(name) {
			err = s.fs.Rename(path, path+layout.DamagedSuffix)
		}
	}
	if err = errors.Join(err, s.fs.SyncDir(s.dir)); err != nil {
		return fmt.Errorf("cannot rename the damaged files in %s: %w", s.dir, err)
	}
	return nil
}

// OldSummary describes the old files of a member.
type OldSummary struct {
	Patterns []string // a shell pattern for each directory that has some
	Files    int
	Bytes    int64
	CaughtUp bool // the mark exists
}

// Summarize describes the old files. With an error, it returns what it has found in the other directories.
func (s OldSet) Summarize() (sum OldSummary, err error) {
	for _, shelf := range s.shelves() {
		paths, failed := shelf.List()
		if err = errors.Join(err, failed); len(paths) > 0 {
			sum.Patterns = append(sum.Patterns, filepath.Join(shelf.dir, "*"+layout.DamagedSuffix))
		}
		for _, path := range paths {
			info, _ := shelf.fs.Stat(path) // the file may just have been removed
			sum.Files++
			sum.Bytes += info.Size
		}
	}
	_, missing := s.Member.fs.Stat(s.mark())
	sum.CaughtUp = missing == nil
	return sum, err
}

func (s OldSet) mark() string { return filepath.Join(s.Member.dir, layout.CaughtUp) }

// Mark records that the member has caught up. The mark has no content, so that it needs no block of a full disk.
func (s OldSet) Mark() error {
	f, err := s.Member.fs.Create(s.mark())
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), s.Member.fs.SyncDir(s.Member.dir))
}

// Unmark durably removes the mark, if there is one. It must precede [OldFiles.Keep].
func (s OldSet) Unmark() error { return s.Member.remove(s.mark()) }

// Remove removes the old files, and returns what it has found. If the member has not caught up, Remove returns
// [ErrNotCaughtUp] and changes nothing. It removes the mark last, so it can be repeated after an interruption.
func (s OldSet) Remove() (OldSummary, error) {
	sum, err := s.Summarize()
	switch {
	case err != nil:
		return sum, err
	case sum.Files > 0 && !sum.CaughtUp:
		return sum, ErrNotCaughtUp
	}
	for _, shelf := range s.shelves() {
		paths, err := shelf.List()
		if err == nil {
			err = shelf.remove(paths...)
		}
		if err != nil {
			return sum, err
		}
	}
	return sum, s.Unmark()
}

// remove durably removes those of the files that exist.
func (s OldFiles) remove(paths ...string) error {
	for _, path := range paths {
		if err := s.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return s.fs.SyncDir(s.dir)
}
