package local

import (
	"errors"
	"os"
	"syscall"
)

// childAttributes gives a member its own process group, so that ^C reaches only the supervisor. When the supervisor
// ends, the member exits at the end of its standard input.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

func setPaused(*os.Process, bool) error {
	return errors.New("this platform has no signal that pauses a process: use kill or stop")
}
