//go:build !windows

package syserr

import "syscall"

func unixName(code syscall.Errno) syscall.Errno { return code }
