//go:build !linux

package userfile

// mountID returns 0, since only Linux has mount namespaces.
func mountID(string) uint64 { return 0 }
