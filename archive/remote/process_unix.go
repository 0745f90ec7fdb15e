//go:build unix

package remote

import (
	"os/exec"
	"syscall"
)

// cancelWithChildren makes the cancellation of a command end its children, too. Otherwise each attempt with a script
// that hangs would leave one more process behind.
//
// At a terminal, the command stays in this process group, because no other group may read a password there.
func cancelWithChildren(cmd *exec.Cmd) {
	if atTerminal() {
		return
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
