//go:build !unix

package vfs

// SameFileSystem reports whether two paths are known to be in the same file system.
func SameFileSystem(string, string) bool { return false }
