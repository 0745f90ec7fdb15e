package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// resources is what the processes of a trial have used so far.
type resources struct {
	servers, generator time.Duration // processor time, including that in the kernel
	megabytes          float64       // resident anonymous memory of the largest member
	written            int64         // bytes that the members have sent to the disk or the page cache
}

// usage returns the resources of the members and this process. All members must be running.
func (c *cluster) usage() (u resources, err error) {
	for _, m := range c.nodes {
		used, err := processorTime(m.cmd.Process.Pid)
		if err != nil {
			return u, err
		}
		var kB float64
		if _, err := fmt.Sscan(procValue(fmt.Sprintf("/proc/%d/status", m.cmd.Process.Pid), "RssAnon"), &kB); err != nil {
			return u, fmt.Errorf("cannot read the memory of member %s: %w", m.name, err)
		}
		// A kernel without this counter leaves 0.
		written, _ := strconv.ParseInt(procValue(fmt.Sprintf("/proc/%d/io", m.cmd.Process.Pid), "write_bytes"), 10, 64)
		u.written += written
		u.servers, u.megabytes = u.servers+used, max(u.megabytes, kB/1024)
	}
	u.generator, err = processorTime(os.Getpid())
	return u, err
}

func processorTime(pid int) (time.Duration, error) {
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

// procValue returns the value of the first line "name: value" in a file, or "" if there is none.
func procValue(file, name string) string {
	text, _ := os.ReadFile(file) // empty after an error
	for line := range strings.Lines(string(text)) {
		if n, value, _ := strings.Cut(line, ":"); strings.TrimSpace(n) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
