package userfile

// This file keeps relative paths at their files when the program changes its working directory.
//
// Whatever uses a path more than once takes [CurrentWorkDir] when it is created, and resolves the path against that
// directory. Symbolic links in the path stay, because certificates are often rotated by replacing a link. Only the
// directories of a member's data must not follow a link that changes: see [RealPath].
//
// The text of a link need not say where the link leads. On Linux, /proc/PID/root leads into the mounts of another
// process, but its text is "/". So a path replaces another one only if both lead to the same file (workdir_links.go).

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// maxSocketPath is the length of the longest path of a Unix socket on this system.
const maxSocketPath = len(syscall.RawSockaddrUnix{}.Path) - 1

// WorkDir is the working directory at one time. The zero WorkDir leaves all paths as they are.
type WorkDir struct {
	// physical is the path without symbolic links.
	physical string
	// logical is the path as a shell shows it.
	logical string
}

// CurrentWorkDir returns the working directory. It returns the zero WorkDir if no absolute path leads there. For
// example, sudo can start a program below a directory that is closed to its user, or a later mount can hide the
// directory. Then only relative paths work.
func CurrentWorkDir() WorkDir {
	physical, err := syscall.Getwd()
	if err != nil || !same(".", physical) {
		return WorkDir{}
	}
	logical, err := os.Getwd()
	if err != nil {
		return WorkDir{}
	}
	return WorkDir{physical: physical, logical: logical}
}

// WorkDirAt returns the working directory of another process, from an absolute path without symbolic links.
func WorkDirAt(path string) WorkDir { return WorkDir{physical: path, logical: path} }

// Hidden returns the path of the working directory if a later mount has put another directory there, or "".
func Hidden() string {
	physical, err := syscall.Getwd()
	if err != nil {
		return ""
	}
	if _, err := os.Stat(physical); err != nil || same(".", physical) {
		return ""
	}
	return physical
}

// Abs returns an absolute path for the file that the system finds at path, starting from d. An empty path stays empty.
func (d WorkDir) Abs(path string) string {
	switch {
	case path == "" || d.physical == "" || filepath.IsAbs(path):
		return path
	case filepath.VolumeName(path) != "" || os.IsPathSeparator(path[0]):
		// On Windows, C:file and \file depend on the state of a drive.
		if abs, err := filepath.Abs(path); err == nil {
			return abs
		}
		return path
	case strings.Contains(path, ".."):
		// Cleaning would turn link/../file into another file.
		const separator = string(filepath.Separator)
		return strings.TrimSuffix(d.physical, separator) + separator + path
	}
	return filepath.Join(d.physical, path)
}

// Logical returns what filepath.Abs returns in d. Unlike Abs, it keeps the symbolic links by which a shell came to d.
func (d WorkDir) Logical(path string) string {
	return filepath.Clean(WorkDir{physical: d.logical}.Abs(path))
}

// RelativeSocket reports whether the address of a Unix socket depends on the working directory.
func RelativeSocket(address string) bool {
	return address != "" && !abstract(address) && !filepath.IsAbs(address)
}

// abstract reports whether an address names a socket without a file.
func abstract(address string) bool { return address[0] == '@' || address[0] == 0 }

// Socket returns the address that now leads to a Unix socket. If the absolute path is too long for an address, the
// socket can be reached only while d is the working directory.
func (d WorkDir) Socket(address string) (string, error) {
	if !RelativeSocket(address) || d.physical == "" {
		return address, nil
	}
	abs := d.Abs(address)
	if len(abs) <= maxSocketPath {
		return abs, nil
	}
	if CurrentWorkDir().physical == d.physical {
		return address, nil
	}
	return "", fmt.Errorf("the program has changed its working directory, and the path of the socket %s is longer than %d bytes: "+
		"use a shorter, absolute path", abs, maxSocketPath)
}

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer returns a function like dial, which looks for relative Unix sockets in d.
func (d WorkDir) Dialer(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if network != "unix" {
			return dial(ctx, network, address)
		}
		socket, err := d.Socket(address)
		if err != nil {
			return nil, err
		}
		return dial(ctx, network, socket)
	}
}
