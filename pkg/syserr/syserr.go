// Package syserr recognizes errors of the operating system, also on Windows.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Is] recognizes an error by its Unix name.
//   - [IsFullDisk] recognizes the errors of a full disk, which many parts can report (diskfull.go).
//
// Package syscall defines names such as ECONNREFUSED on Windows, too, but no system call returns these values there.
package syserr

import (
	"errors"
	"syscall"
)

// Is reports whether err wraps target, or an error with the same meaning on this system.
func Is(err error, target syscall.Errno) bool {
	code, ok := errors.AsType[syscall.Errno](err)
	return ok && unixName(code) == target || errors.Is(err, target)
}
