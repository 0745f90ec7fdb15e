package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// childAttributes lets the kernel kill a process when the thread that started it ends. The Go runtime only ends threads
// to which a goroutine is locked.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// mayRun reports whether a thread of a process runs, or sleeps and can be woken. A thread that waits
// for the disk does not count, because it stops when it returns.
func mayRun(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, path := range threads {
		stat, _ := os.ReadFile(path) // empty if the thread has ended
		state := stat[bytes.LastIndexByte(stat, ')')+1:]
		if bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" S")) {
			return true
		}
	}
	return false
}
