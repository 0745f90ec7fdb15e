package rebuild

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// restrictThread makes the kernel check the calling goroutine's changes of files as those of the owner, until the
// goroutine ends. It does nothing if root lacks the capabilities for that, as in many containers.
func (o owner) restrictThread() error {
	const readAll = 1 << unix.CAP_DAC_READ_SEARCH
	const needed = readAll | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if unix.Capget(&header, &caps[0]) != nil || caps[0].Effective&needed != needed {
		return nil
	}
	// The thread stays locked, so the runtime neither reuses nor clones it.
	runtime.LockOSThread()
	// Unlike those of package syscall, these calls affect one thread. A user namespace may forbid the first.
	_ = unix.Setgroups(nil)
	err := errors.Join(unix.Setfsgid(o.gid), unix.Setfsuid(o.uid))
	// The change of the user has cleared all capabilities for files.
	caps[0].Effective = readAll
	caps[1].Effective = 0
	if err := errors.Join(err, unix.Capset(&header, &caps[0])); err != nil {
		return fmt.Errorf("cannot act as user %d, who owns the member's files: %w; run the command as that user", o.uid, err)
	}
	return nil
}
