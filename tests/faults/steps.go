package faults

import (
	"maps"
	"os/exec"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// stepNames has the system calls that change files, and the one that ends a process.
var stepNames = map[uint32]string{
	unix.SYS_OPENAT:     "create",
	unix.SYS_MKDIRAT:    "mkdir",
	unix.SYS_RENAMEAT:   "rename",
	unix.SYS_RENAMEAT2:  "rename",
	unix.SYS_UNLINKAT:   "remove",
	unix.SYS_FCHOWNAT:   "chown",
	unix.SYS_FALLOCATE:  "resize",
	unix.SYS_FTRUNCATE:  "resize",
	unix.SYS_PWRITE64:   "write",
	unix.SYS_FSYNC:      "fsync",
	unix.SYS_FDATASYNC:  "fsync",
	unix.SYS_EXIT_GROUP: "exit",
}

// RunInSteps runs a command, and calls before at each step, with a name such as "rename". The step waits meanwhile.
// A step is a system call that changes a file, a series of writes or of changes of owners, or the exit. Only writes
// with an offset count.
func RunInSteps(cmd *exec.Cmd, before func(step string)) error {
	// Without this process, each filtered call would fail, even the exit.
	cmd.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	var busy sync.WaitGroup
	defer busy.Wait()
	started, err := intercept(cmd, slices.Collect(maps.Keys(stepNames)), &busy, func(fd int) {
		var last string
		eachCall(fd, func(n notification) {
			step := stepNames[uint32(n.Nr)]
			onlyOpens := step == "create" && n.Args[2]&unix.O_CREAT == 0
			continues := step == last && (step == "write" || step == "chown")
			if !onlyOpens && !continues {
				last = step
				before(step)
			}
			// This fails if before has killed the process.
			_ = respond(fd, n.ID, 0)
		})
	})
	if err != nil {
		return err
	}
	err = cmd.Start()
	started()
	if err != nil {
		return err
	}
	return cmd.Wait()
}
