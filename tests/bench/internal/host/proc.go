package host

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// ProcessorTime returns the time that a process has used, including that in the kernel.
func ProcessorTime(pid int) (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The name of the program may contain spaces. The times are the 12th and 13th field after it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	var user, system time.Duration
	if _, err := fmt.Sscan(strings.Join(fields[min(11, len(fields)):], " "), &user, &system); err != nil {
		return 0, fmt.Errorf("cannot read the processor time of process %d: %w", pid, err)
	}
	return (user + system) * 10 * time.Millisecond, nil
}

// ThreadTime returns the CPU time of the threads of a process. ProcessorTime has steps of 10 ms,
// which is more than many operations need.
func ThreadTime(pid int) (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		var used time.Duration
		if _, err := fmt.Sscan(string(text), &used); err == nil {
			sum += used
		}
	}
	return sum
}

// ProcValue returns the value of the first line "name: value" in a file, or "" if there is none.
func ProcValue(file, name string) string {
	text, _ := os.ReadFile(file) // empty after an error
	for line := range strings.Lines(string(text)) {
		if n, value, _ := strings.Cut(line, ":"); strings.TrimSpace(n) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// Hardware describes the processors and the memory.
func Hardware() string {
	var kB float64
	_, _ = fmt.Sscan(ProcValue("/proc/meminfo", "MemTotal"), &kB) // a visible 0 is better than a lost run
	model := cmp.Or(ProcValue("/proc/cpuinfo", "model name"), runtime.GOARCH)
	return fmt.Sprintf("%d cores of %s, %.0f GB of memory", runtime.NumCPU(), model, kB/(1<<20))
}

// Ticks returns the idle time and the total time of all processors since the boot.
func Ticks() (idle, total float64, err error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0, err
	}
	var user, nice, system, wait, irq, softIRQ, stolen float64
	_, err = fmt.Sscan(string(stat), new(string), &user, &nice, &system, &idle, &wait, &irq, &softIRQ, &stolen)
	return idle + wait, user + nice + system + idle + wait + irq + softIRQ + stolen, err
}
