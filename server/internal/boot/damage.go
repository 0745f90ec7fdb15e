package boot

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/statefile"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
)

// lostWrites is the error for files that are sound by themselves, but lack what the member has written.
type lostWrites struct{ error }

// damaged reports whether an error of reopen shows that the disk has changed or lost the contents of a file.
func damaged(err error) bool {
	var failed *fs.PathError
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, errors.ErrUnsupported):
		return false
	case errors.As(err, &failed) && failed.Op == "read" && errors.Is(failed, syscall.EIO):
		return true
	}
	return errors.Is(err, wal.ErrCorrupt) || errors.Is(err, snap.ErrDamaged) ||
		errors.As(err, new(*backend.DamagedError)) || errors.As(err, new(statefile.Damage)) || errors.As(err, new(lostWrites))
}

// keptSuffix ends the names of the old files of a member that has returned.
const keptSuffix = ".damaged"

// shelf is a directory with files of a member.
type shelf struct {
	fs    vfs.FS
	dir   string
	names *regexp.Regexp // of the files that belong to one id of the member
}

var (
	walFiles    = regexp.MustCompile(`^([0-9a-f]{16}\.(wal|held)|held\.index|founding|pair)$`)
	snapFiles   = regexp.MustCompile(`^(db|db\.index|[0-9a-f]{16}\.snap\.(db|meta))$`)
	memberFiles = regexp.MustCompile(`^(standing|pair)$`)
)

func shelves(d datadir.Dir) []shelf {
	return []shelf{{d.FS, d.WALDir(), walFiles}, {vfs.OS(), d.Snap(), snapFiles}, {d.FS, d.Member(), memberFiles}}
}

// kept reports whether the directory has old files.
func (s shelf) kept() (bool, error) {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if was, ok := strings.CutSuffix(name, keptSuffix); ok && s.names.MatchString(was) {
			return true, nil
		}
	}
	return false, err
}

// keep renames the files of the member durably. It can be repeated until a new file is created.
func (s shelf) keep() error {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if path := filepath.Join(s.dir, name); err == nil && s.names.MatchString(name) {
			err = s.fs.Rename(path, path+keptSuffix)
		}
	}
	if err = errors.Join(err, s.fs.SyncDir(s.dir)); err != nil {
		return fmt.Errorf("cannot rename the damaged files in %s: %w", s.dir, err)
	}
	return nil
}

// Kept returns a shell pattern for each directory that has the old files of a return. d.FS must be set.
func Kept(d datadir.Dir) (patterns []string, err error) {
	for _, s := range shelves(d) {
		found, failed := s.kept()
		if err = errors.Join(err, failed); found {
			patterns = append(patterns, filepath.Join(s.dir, "*"+keptSuffix))
		}
	}
	return patterns, err
}
