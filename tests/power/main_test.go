package power

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

const (
	limit = 2 * time.Minute // for one step on a busy machine
	// inNamespace is the variable that marks the process with the new mount namespace.
	inNamespace = "POWER_TEST_IN_NAMESPACE"
)

// errNoNamespace is the reason why this process has no mount namespace of its own.
var errNoNamespace error

// TestMain runs the tests in a new mount namespace. Otherwise, a namespace that another program creates
// would copy the mounts, and keep a file system alive after its cut.
func TestMain(m *testing.M) {
	faults.Become()
	if os.Getenv(inNamespace) == "" {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), inNamespace+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
		if errNoNamespace = cmd.Start(); errNoNamespace == nil {
			_ = cmd.Wait() // the result is in cmd.ProcessState
			os.Exit(cmd.ProcessState.ExitCode())
		}
	}
	cluster.Main(m)
}

// need skips the test if this machine lacks something, or fails it if COORDD_TEST_POWER is "required".
func need(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	stop := t.Skipf
	if os.Getenv("COORDD_TEST_POWER") == "required" {
		stop = t.Fatalf
	}
	stop("this test needs %s: %v", what, err)
}

// system runs a program. Its error includes the output.
func system(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %q: %w: %s", name, args, err, out)
	}
	return nil
}
