package cluster

import "time"

// AwaitStopped waits until SIGSTOP has stopped a process, for at most [StartLimit]. The signal takes
// effect only when one thread gets a processor. Until then, the other threads answer requests.
func AwaitStopped(pid int) {
	for end := time.Now().Add(StartLimit); time.Now().Before(end) && mayRun(pid); {
		time.Sleep(200 * time.Microsecond)
	}
}
