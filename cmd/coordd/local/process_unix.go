//go:build unix

package local

import (
	"os"
	"syscall"
)

// setPaused pauses or resumes a process.
func setPaused(p *os.Process, paused bool) error {
	if paused {
		return p.Signal(syscall.SIGSTOP)
	}
	return p.Signal(syscall.SIGCONT)
}
