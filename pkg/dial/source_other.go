//go:build !linux

package dial

import "syscall"

// preferStableSource leaves the choice of the address to the system.
func preferStableSource(string, string, syscall.RawConn) error { return nil }
