//go:build unix && !linux

package job

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const runningProgram = ""

// adoptOrphans reports false: on these systems, an orphan outside the anchor's group can outlive the lock.
func adoptOrphans() bool { return false }

func adoptIfChildless() bool { return false }

func stopAdopting() {}

// setName does nothing: on these systems, ps shows the first argument.
func setName(string) {}

func dyingWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// processTable returns the ids of all processes, and a function that returns the entry for an id.
func processTable() (pids []int, read func(int) process) {
	out, _ := exec.Command("ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=").Output() // error ignored: see tree.runs
	all := map[int]process{}
	for line := range strings.Lines(string(out)) {
		var p process
		var state string
		if _, err := fmt.Sscan(line, &p.pid, &p.parent, &p.group, &state); err != nil {
			continue
		}
		if session, err := unix.Getsid(p.pid); err == nil {
			p.session = session
			p.zombie = state[0] == 'Z'
			p.stopped = state[0] == 'T'
			pids, all[p.pid] = append(pids, p.pid), p
		}
	}
	return pids, func(pid int) process { return all[pid] }
}

// descendantTable returns no processes. Surveys serve to recognize adopted orphans, and these systems have none.
func descendantTable() (pids []int, read func(int) process) { return nil, nil }

// signal reports whether it has sent s.
func (p process) signal(s syscall.Signal) bool { return syscall.Kill(p.pid, s) == nil }
