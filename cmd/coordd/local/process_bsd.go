//go:build unix && !linux

package local

import "syscall"

// childAttributes gives a member its own process group, so that ^C reaches only the supervisor. When the supervisor
// ends, the group is orphaned, and the kernel continues a paused member, which then exits.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
