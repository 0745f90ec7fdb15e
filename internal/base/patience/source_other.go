//go:build !linux

package patience

import "syscall"

// preferStableSource leaves the choice of the address to the system.
func preferStableSource(string, string, syscall.RawConn) error { return nil }
