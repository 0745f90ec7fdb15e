package layout

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Exists reports whether there is a file, a directory or a link at a path. It returns an error if it cannot tell.
func Exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if Absent(err) {
		return false, nil
	}
	return err == nil, err
}

// MayExist is like [Exists], but returns true if it cannot tell. The next use of the path then returns the reason. A
// file that cannot be read must never count as missing.
func MayExist(path string) bool {
	found, err := Exists(path)
	return found || err != nil
}

// Absent reports whether an error shows that there is no such file.
func Absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }
