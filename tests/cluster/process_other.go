//go:build !linux

package cluster

import (
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// childAttributes returns nil, because only Linux can kill a process with its parent. The cleanup of a test and ^C still
// end the members, but they outlive a test that is killed or runs into its timeout.
func childAttributes() *syscall.SysProcAttr { return nil }

// mayRun reports whether a process is neither stopped nor dead.
func mayRun(pid int) bool {
	state, err := exec.Command("ps", "-o", "state=", "-p", strconv.Itoa(pid)).Output()
	return err == nil && !strings.ContainsAny(string(state), "TZ")
}
