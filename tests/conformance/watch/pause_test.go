package watch

import (
	"syscall"

	"github.com/coordd/coordd/tests/conformance/target"
)

func pause(m *target.Member)  { m.Signal(syscall.SIGSTOP) }
func resume(m *target.Member) { m.Signal(syscall.SIGCONT) }
