package testport

import (
	"net"
	"syscall"
)

// stopListening frees the port of a listener even if a child has a copy of its socket. Another test may have forked
// that child, which closes the copy only at its exec.
func stopListening(ln *net.TCPListener) {
	if raw, err := ln.SyscallConn(); err == nil {
		// After an error, the port is still freed with the last copy.
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
}
