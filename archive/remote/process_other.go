//go:build !unix

package remote

import "os/exec"

// cancelWithChildren does nothing on a system without process groups. A cancellation ends only the command itself.
func cancelWithChildren(*exec.Cmd) {}
