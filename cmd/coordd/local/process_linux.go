package local

import "syscall"

// childAttributes gives a member its own process group, so that ^C reaches only the supervisor. The kernel kills the
// member when the supervisor ends.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
