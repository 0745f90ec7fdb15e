package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// AwaitStopped waits until SIGSTOP has stopped a process, for at most [StartLimit]. The signal takes
// effect only when one thread gets a processor. Until then, the other threads answer requests.
func AwaitStopped(pid int) {
	for end := time.Now().Add(StartLimit); time.Now().Before(end) && mayRun(pid); {
		time.Sleep(200 * time.Microsecond)
	}
}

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
