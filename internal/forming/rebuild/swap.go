package rebuild

// This file replaces the files of a member. The package comment has the steps.

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/statefile"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	// stagingName and lockName are the names that package datadir respects, in every release.
	stagingName = "member.new"
	lockName    = "LOCK"
	journalName = "journal"
	keptPrefix  = "member.before-"
	// walKeptMark is the name of the journal once the old WAL has moved. A rename needs no room on a full disk.
	walKeptMark = journalName + ".wal-kept"
	// secretMark keeps a member that has had a secret from starting without one.
	secretMark = "needs-secret"
)

// journal describes a swap whose new files are complete.
type journal struct {
	// Kept is the dated name of the old files.
	Kept string `json:"kept"`
	WAL  string `json:"wal,omitempty"`
}

// Check implements statefile.Value.
func (j journal) Check() error {
	if !strings.HasPrefix(j.Kept, keptPrefix) || filepath.Base(j.Kept) != j.Kept {
		return errors.New("it has no name for the old files")
	}
	return nil
}

// swap replaces the files in dir by those in staged.
type swap struct {
	journal
	dir, staged datadir.Dir
	// old is the directory member as the survey has seen it, or nil.
	old fs.FileInfo
}

// newSwap returns a swap with a dated name that is unused.
func newSwap(d datadir.Dir, command string, now time.Time) *swap {
	s := &swap{
		dir:    d,
		staged: datadir.Dir{Root: filepath.Join(d.Root, stagingName), FS: d.FS},
	}
	s.WAL = d.WAL
	if d.WAL != "" {
		s.staged.WAL = filepath.Join(d.WAL, stagingName, "wal")
	}
	s.old, _ = os.Stat(d.Member())
	dated := keptPrefix + command + "-" + now.UTC().Format("20060102T150405Z")
	s.Kept = dated
	for n := 2; exists(filepath.Join(d.Root, s.Kept)) || exists(filepath.Join(d.WALDir(), s.Kept)); n++ {
		s.Kept = fmt.Sprint(dated, "-", n)
	}
	return s
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// keptPaths returns the directories that will have the old files.
func (s *swap) keptPaths() (paths []string) {
	if s.old != nil {
		paths = append(paths, filepath.Join(s.dir.Root, s.Kept))
	}
	if names, _ := filesIn(s.WAL); len(names) > 0 {
		paths = append(paths, filepath.Join(s.WAL, s.Kept))
	}
	return paths
}

// listKept returns the kept directories that have a data file.
func listKept(d datadir.Dir) (paths []string) {
	// The list is only a hint.
	entries, _ := os.ReadDir(d.Root)
	for _, e := range entries {
		kept := datadir.Dir{Root: filepath.Join(d.Root, e.Name())}
		if strings.HasPrefix(e.Name(), keptPrefix) && exists(kept.Source().Data()) {
			paths = append(paths, kept.Root)
		}
	}
	return paths
}

// checkLinks returns an error if a directory in which the swap creates or deletes files has a symbolic link, or is one.
// The member's user can create links there, and root would follow them.
func (s *swap) checkLinks() error {
	check := func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err == nil && e.Type()&fs.ModeSymlink != 0:
			return fmt.Errorf("%s is a symbolic link, through which this command would change other files: "+
				"remove the link, and repeat the command", path)
		}
		return err
	}
	err := filepath.WalkDir(s.staged.Root, check)
	if err != nil || s.WAL == "" {
		return err
	}
	return errors.Join(
		filepath.WalkDir(filepath.Join(s.WAL, stagingName), check),
		filepath.WalkDir(filepath.Join(s.WAL, s.Kept), check),
	)
}

// lock keeps other commands out of the staged directory.
func (s *swap) lock() (io.Closer, error) {
	lock, err := s.dir.FS.Lock(filepath.Join(s.staged.Root, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, refuse(guardRunning, "another command is replacing the files in %s: wait until it has ended", s.dir.Root)
	}
	return lock, err
}

// run calls build for the new files, and puts them in the place of the old ones.
func (s *swap) run(build func(staged datadir.Dir) error) error {
	if err := s.checkLinks(); err != nil {
		return err
	}
	owner := ownerOf(s.dir)
	if err := owner.makeDir(s.dir.FS, s.staged.Root); err != nil {
		return fmt.Errorf("cannot write to data directory %s: %w", s.dir.Root, err)
	}
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer lock.Close() // error ignored: The end of the process releases it, too.
	if now, _ := os.Stat(s.dir.Member()); (now != nil || s.old != nil) && !os.SameFile(now, s.old) {
		return refuse(guardRunning, "another process has changed %s meanwhile: repeat the command", s.dir.Root)
	}
	if err := s.stage(owner, build); err != nil {
		return errors.Join(err, s.discard(), os.RemoveAll(s.staged.Root))
	}
	return s.finish(false)
}

// stage creates the new files and the journal.
func (s *swap) stage(owner owner, build func(staged datadir.Dir) error) error {
	if err := s.discard(); err != nil {
		return err
	}
	// If root is interrupted, the member must be able to delete these directories at its start.
	for _, dir := range []string{s.staged.Snap(), s.staged.WALDir()} {
		if err := owner.makeDir(s.dir.FS, dir); err != nil {
			return err
		}
	}
	if err := owner.give(s.staged.Root); err != nil {
		return err
	}
	if exists(filepath.Join(s.dir.Member(), secretMark)) {
		if err := os.WriteFile(filepath.Join(s.staged.Member(), secretMark), nil, 0o600); err != nil {
			return err
		}
	}
	// A later command can keep the new member from starting only if its lock exists.
	if err := os.WriteFile(filepath.Join(s.staged.Member(), lockName), nil, 0o600); err != nil {
		return err
	}
	if err := build(s.staged); err != nil {
		return err
	}
	if names, _ := filesIn(s.WAL); len(names) > 0 {
		if err := owner.makeDir(s.dir.FS, filepath.Join(s.WAL, s.Kept)); err != nil {
			return err
		}
	}
	if err := errors.Join(owner.give(s.staged.Root), owner.give(s.staged.WALDir())); err != nil {
		return err
	}
	return statefile.Write(s.dir.FS, filepath.Join(s.staged.Root, journalName), s.journal)
}

// discard deletes the staged files except for the lock. The journal goes first, because it calls them complete.
func (s *swap) discard() error {
	for _, name := range []string{journalName, journalName + statefile.TempSuffix, walKeptMark} {
		if err := os.RemoveAll(filepath.Join(s.staged.Root, name)); err != nil {
			return err
		}
	}
	if err := vfs.OS().SyncDir(s.staged.Root); err != nil {
		return err
	}
	if s.WAL != "" {
		if err := os.RemoveAll(filepath.Dir(s.staged.WAL)); err != nil {
			return err
		}
	}
	return os.RemoveAll(s.staged.Member())
}

// resume finishes a swap that was interrupted after its first move, and reports whether there was one.
func resume(d datadir.Dir, dryRun bool) (bool, error) {
	s := newSwap(d, "", time.Time{})
	if s.old != nil || !exists(s.staged.Member()) {
		return false, nil
	}
	path := filepath.Join(s.staged.Root, walKeptMark)
	walKept := exists(path)
	if !walKept {
		path = filepath.Join(s.staged.Root, journalName)
	}
	j, found, err := statefile.Read[journal](d.FS, path)
	switch {
	case err != nil:
		return false, fmt.Errorf("cannot read %s, the record of an interrupted command: %w; "+
			"check the disk, and keep all files", path, err)
	case !found:
		return false, nil
	case j.WAL != d.WAL:
		return false, fmt.Errorf("an interrupted command has used --wal-dir %q: repeat it with the same settings", j.WAL)
	case dryRun:
		return false, fmt.Errorf("a command was interrupted while it moved the files in %s: repeat it without --dry-run", d.Root)
	}
	s.journal = j
	if err := s.checkLinks(); err != nil {
		return false, err
	}
	lock, err := s.lock()
	if err != nil {
		return false, err
	}
	defer lock.Close() // error ignored: The end of the process releases it, too.
	if !exists(path) {
		return false, refuse(guardRunning, "another process has changed %s meanwhile: repeat the command", d.Root)
	}
	return true, s.finish(walKept)
}

// finish moves the files. walKept reports whether those of the old WAL have moved already.
func (s *swap) finish(walKept bool) error {
	if err := s.move(walKept); err != nil {
		return fmt.Errorf("cannot move the files in %s: %w; no file is lost: fix the cause, and repeat the command",
			s.dir.Root, err)
	}
	// The start of the member deletes what is left.
	if s.discard() == nil {
		_ = os.RemoveAll(s.staged.Root)
	}
	return nil
}

func (s *swap) move(walKept bool) error {
	files := s.dir.FS
	if s.old != nil {
		if err := files.Rename(s.dir.Member(), filepath.Join(s.dir.Root, s.Kept)); err != nil {
			return err
		}
	}
	// This also makes durable what a killed process has left.
	if err := errors.Join(files.SyncDir(s.staged.Root), files.SyncDir(s.dir.Root)); err != nil {
		return err
	}
	if s.WAL != "" && !walKept {
		if err := moveFiles(files, s.WAL, filepath.Join(s.WAL, s.Kept)); err != nil {
			return err
		}
		err := files.Rename(filepath.Join(s.staged.Root, journalName), filepath.Join(s.staged.Root, walKeptMark))
		if err := errors.Join(err, files.SyncDir(s.staged.Root)); err != nil {
			return err
		}
	}
	if s.WAL != "" {
		if err := moveFiles(files, s.staged.WAL, s.WAL); err != nil {
			return err
		}
	}
	if err := files.Rename(s.staged.Member(), s.dir.Member()); err != nil {
		return err
	}
	return files.SyncDir(s.dir.Root)
}

// moveFiles durably moves the files of one directory to another, which must exist if there are any.
func moveFiles(files vfs.FS, from, to string) error {
	names, err := filesIn(from)
	if err != nil || len(names) == 0 && !exists(to) {
		return err
	}
	for _, name := range names {
		if err := files.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	if err := files.SyncDir(to); err != nil {
		return err
	}
	return files.SyncDir(from)
}

// filesIn returns the names in a directory, without those of directories such as lost+found.
func filesIn(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}
