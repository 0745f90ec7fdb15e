//go:build unix

package vfs

import "syscall"

// SameFileSystem reports whether two paths are known to be in the same file system.
func SameFileSystem(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}
