package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

// resources is what the processes of a trial have used so far.
type resources struct {
	servers, generator time.Duration // processor time, including that in the kernel
	megabytes          float64       // resident anonymous memory of the largest member
	resident           float64       // like megabytes, with the mapped pages of the program and the data file
	written            int64         // bytes that the members have sent to the disk or the page cache
}

// usage returns the resources of the members and this process. All members must be running.
func (c *cluster) usage() (u resources, err error) {
	for _, m := range c.nodes {
		used, err := host.ProcessorTime(m.cmd.Process.Pid)
		if err != nil {
			return u, err
		}
		var kB, residentKB float64
		status := fmt.Sprintf("/proc/%d/status", m.cmd.Process.Pid)
		_, err1 := fmt.Sscan(host.ProcValue(status, "RssAnon"), &kB)
		_, err2 := fmt.Sscan(host.ProcValue(status, "VmRSS"), &residentKB)
		if err := errors.Join(err1, err2); err != nil {
			return u, fmt.Errorf("cannot read the memory of member %s: %w", m.name, err)
		}
		// A kernel without this counter leaves 0.
		written, _ := strconv.ParseInt(host.ProcValue(fmt.Sprintf("/proc/%d/io", m.cmd.Process.Pid), "write_bytes"), 10, 64)
		u.written += written
		u.resident = max(u.resident, residentKB/1024)
		u.servers, u.megabytes = u.servers+used, max(u.megabytes, kB/1024)
	}
	u.generator, err = host.ProcessorTime(os.Getpid())
	return u, err
}
