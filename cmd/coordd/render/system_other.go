//go:build !unix

package render

import (
	"io/fs"
	"os"
	"os/exec"
)

// lineEnd leaves the lines of a template as they were saved.
const lineEnd = "\r\n"

// hasMode reports true, because files have no modes on this system.
func hasMode(fs.FileInfo, fs.FileMode) bool { return true }

// keepOwner does nothing: a new file gets the rights of its folder.
func keepOwner(*os.File, fs.FileInfo) error { return nil }

// cancelWithChildren does nothing: the children of a command are unknown on this system.
func cancelWithChildren(*exec.Cmd) {}
