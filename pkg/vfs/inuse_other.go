//go:build !windows

package vfs

import "os"

// renamesOverOpenFiles reports whether the target of Rename may be open.
const renamesOverOpenFiles = true

// OpenFile is os.OpenFile. The file can be renamed and deleted while it is open.
func OpenFile(name string, flag int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// Rename is os.Rename. If the target may stay open for long, use [ReplaceOpenFile].
func Rename(from, to string) error { return os.Rename(from, to) }
