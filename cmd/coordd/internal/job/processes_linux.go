package job

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// runningProgram names this program even after an upgrade has replaced its file.
const runningProgram = "/proc/self/exe"

// adoptOrphans makes this process the parent of descendants that lose their own, and reports whether that works.
func adoptOrphans() bool { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil }

func dyingWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// processTable returns the ids of all processes in ascending order, and a function that returns the entry for an id.
// It returns no ids if /proc is missing, or has those of another namespace.
func processTable() (pids []int, read func(int) process) {
	if self, err := os.Readlink("/proc/self"); err != nil || number(self) != os.Getpid() {
		return nil, nil
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, nil
	}
	defer dir.Close()               //nolint:errcheck // only read
	names, _ := dir.Readdirnames(0) //nolint:errcheck // see tree.runs
	for _, name := range names {
		pids = append(pids, number(name))
	}
	return pids, readProcess
}

// readProcess returns the entry of a process, or zero.
func readProcess(pid int) process {
	// The format is "pid (name) state parent group session ...". The name may contain any character.
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat") //nolint:errcheck // the process has ended
	f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(f) < 20 {
		return process{}
	}
	return process{pid: pid, parent: number(f[1]), group: number(f[2]), session: number(f[3]), zombie: f[0] == "Z", start: f[19]}
}

func number(text string) int {
	n, _ := strconv.Atoi(text) //nolint:errcheck // no process has the id 0
	return n
}

// signal reports whether it has sent s. It spares another process that has got the id meanwhile.
func (p process) signal(s syscall.Signal) bool {
	handle, _ := os.FindProcess(p.pid) //nolint:errcheck // cannot fail on Unix
	defer handle.Release()             //nolint:errcheck // cannot fail on Unix
	return readProcess(p.pid).start == p.start && handle.Signal(s) == nil
}
