//go:build !linux

package render

// isMountPoint reports false. On this system, only the rename shows that a file is a mount point.
func isMountPoint(string) bool { return false }
