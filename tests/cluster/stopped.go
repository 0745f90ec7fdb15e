package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// AwaitStopped waits until no thread of a process runs after SIGSTOP. The signal takes effect only when one thread has
// got a processor, and on a busy machine the others answer requests until then. A thread that waits for the disk stops
// when it returns.
func AwaitStopped(pid int) {
	for end := time.Now().Add(StartLimit); time.Now().Before(end) && mayRun(pid); {
		time.Sleep(200 * time.Microsecond)
	}
}

// mayRun reports whether a process exists, and none of its threads has begun to stop it, or another one still runs.
func mayRun(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	var states []byte
	for _, path := range threads {
		if stat, err := os.ReadFile(path); err == nil && bytes.Contains(stat, []byte(") ")) {
			states = append(states, stat[bytes.LastIndex(stat, []byte(") "))+2])
		}
	}
	return bytes.ContainsAny(states, "RS") && (!bytes.ContainsAny(states, "Tt") || bytes.ContainsRune(states, 'R'))
}
