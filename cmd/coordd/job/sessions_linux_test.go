package job

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// eachWrapper runs a test for each program that runs $JOB in a new session, and waits for it.
func eachWrapper(t *testing.T, job string, test func(t *testing.T, script string)) {
	for name, wrapper := range map[string]string{
		"setsid":  `setsid -f -w bash -c "$JOB"`,
		"su":      `su -s /bin/bash -c "$JOB" nobody`,
		"runuser": `runuser -s /bin/bash -c "$JOB" nobody`,
		"script":  `env SHELL=/bin/bash script -qec "$JOB" /dev/null`,
		"lock":    fmt.Sprintf(`%q 'exec setsid bash -c "$JOB"'`, os.Args[0]),
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getuid() != 0 && (name == "su" || name == "runuser") {
				testenv.Missing(t, "%s needs root", name)
			}
			probe := exec.Command("env", "JOB=true", "HOLDER=patient", "bash", "-c", wrapper)
			if out, err := probe.CombinedOutput(); err != nil {
				testenv.Missing(t, "cannot run %s: %v: %s", wrapper, err, out)
			}
			t.Setenv("JOB", job)
			test(t, wrapper)
		})
	}
}

// stubborn has a child and an orphan, and all three end only by SIGKILL.
const stubborn = `trap '' TERM HUP; (cat <&3 &); cat <&3 & echo begun; echo $$; wait`

func TestWrappedJobEnds(t *testing.T) {
	testenv.SkipLong(t)
	eachWrapper(t, stubborn, func(t *testing.T, script string) {
		for s, want := range map[syscall.Signal]string{syscall.SIGUSR1: "Spared:false", syscall.SIGTERM: "Spared:false", syscall.SIGKILL: ""} {
			for _, onTerminal := range []bool{false, true} {
				h := hold(t, "hasty", onTerminal, "exec", script+"; :")
				must.OK(t, h.Process.Signal(s))
				h.ends(want)
			}
		}
	})
}

func TestWrappedJobPausesWithHolder(t *testing.T) {
	testenv.SkipLong(t)
	eachWrapper(t, "echo begun; cat <&3 & echo $!; wait; echo done", func(t *testing.T, script string) {
		h := hold(t, "patient", false, "exec", script)
		var job int
		must.Get(fmt.Fscan(h.out, &job))(t)
		must.OK(t, h.Process.Signal(syscall.SIGSTOP))
		h.until("the stop of the job", func(process) bool { return readProcess(job).stopped })
		must.OK(t, h.Process.Signal(syscall.SIGCONT), h.input.Close())
		h.ends("{Code:0")
	})
}

// awaitSurvey reads the id of a process from the output, and waits until a survey with that process is complete. Each
// survey opens the list of its children once.
func (h holder) awaitSurvey() {
	var pid int
	must.Get(fmt.Fscan(h.out, &pid))(h.t)
	fd := must.Get(unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK))(h.t)
	events := os.NewFile(uintptr(fd), "inotify")
	defer events.Close()
	must.Get(unix.InotifyAddWatch(fd, fmt.Sprintf("/proc/%d/task/%[1]d/children", pid), unix.IN_OPEN))(h.t)
	must.OK(h.t, events.SetReadDeadline(time.Now().Add(time.Minute)))
	for range 2 {
		must.Get(events.Read(make([]byte, unix.SizeofInotifyEvent)))(h.t)
	}
}

// The wrapper dies before the supervisor knows that the job must end.
func TestJobEndsAfterItsWrapper(t *testing.T) {
	testenv.SkipLong(t)
	need(t, "test", "-e", "/proc/thread-self/children")
	t.Setenv("JOB", stubborn)
	const script = `exec setsid -f -w bash -c "$JOB"`
	interrupted := hold(t, "hasty", true, "exec", script)
	unguarded := hold(t, "hasty", false, "exec", script)
	interrupted.awaitSurvey()
	unguarded.awaitSurvey()

	must.OK(t, syscall.Kill(-interrupted.Process.Pid, syscall.SIGTERM))
	interrupted.ends("Spared:false")
	for _, p := range unguarded.processes() {
		if p.supervisor {
			p.signal(syscall.SIGKILL)
		}
	}
	unguarded.ends("Unsupervised:true Spared:false")
}

// A launcher such as pg_ctl is the parent of its daemon for a while.
func TestDaemonOfFinishedCommandStays(t *testing.T) {
	h := hold(t, "hasty", false, "exec", `exec 4>&1; read < <(exec setsid bash -c 'sleep .2; echo; exec >&4; read <&3; echo alive'); echo begun`)
	h.await("Killed:false Cut:false")
	must.OK(t, h.input.Close())
	h.ends("alive")
}

func TestDaemonOfInnerLockStays(t *testing.T) {
	h := hold(t, "patient", false, "exec", fmt.Sprintf("exec %q '%s; sleep 60'", os.Args[0], daemon))
	must.OK(t, h.Process.Signal(syscall.SIGUSR1))
	h.await("Spared:true")
	must.OK(t, h.input.Close())
	h.ends("alive")
}

// A holder that does not read neither blocks the supervisor, nor finds a broken answer later.
func TestReportsAreBounded(t *testing.T) {
	holder, supervisor, err := socketPair()
	must.OK(t, err)
	defer holder.Close()
	for range 2000 {
		reportSessions(int(supervisor.Fd()), slices.Repeat([]int{1 << 22}, maxReported+1))
	}
	must.OK(t, supervisor.Close())
	var a answer
	if err := a.receive(holder); fmt.Sprint(err) != "EOF" || len(a.Inner) != maxReported {
		t.Errorf("got %d sessions: %v", len(a.Inner), err)
	}
}
