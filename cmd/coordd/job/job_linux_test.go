package job

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestMain acts as a holder if HOLDER is set. SIGTERM interrupts it, and SIGUSR1 takes its lock.
func TestMain(m *testing.M) {
	mode := os.Getenv("HOLDER")
	if mode == "late" && os.Args[0] == supervisorName { // the first deadline has passed when the supervisor starts
		os.Args[2] = regexp.MustCompile(`"Until":\d+`).ReplaceAllString(os.Args[2], `"Until":1`)
	}
	if mode != "unguarded" {
		Supervise()
	}
	if mode == "" {
		os.Exit(m.Run())
	}
	limits := Limits{Stop: time.Minute, Kill: time.Minute}
	switch mode {
	case "hasty":
		limits = Limits{Kill: time.Minute}
	case "powerless":
		limits = Limits{}
	case "strict":
		limits.Stop = time.Second
	}
	limits.ValidUntil = validFor(time.Hour)
	if mode == "brief" {
		limits.ValidUntil = validFor(3 * time.Second)
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	held, _ := signal.NotifyContext(context.Background(), syscall.SIGUSR1)
	c := exec.Command("bash", "-c", os.Args[1])
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	r, err := Run(ctx, held, c, limits)
	fmt.Printf("%+v %v\n", r, err)
	syscall.Exit(0)
}

// validFor returns the ValidUntil of a lock that is renewed for as long as its holder runs.
func validFor(d time.Duration) func() time.Time {
	return func() time.Time { return time.Now().Add(d) }
}

// holder is a process that runs a job. The job inherits the descriptor 3, which ends with the test.
type holder struct {
	*exec.Cmd
	t     *testing.T
	out   *bufio.Reader
	input *os.File // the other end of descriptor 3
}

// hold starts a holder in a new session, with a shell's words in front of it, and waits for the line "begun".
func hold(t *testing.T, mode string, onTerminal bool, front, script string) holder {
	need(t, "bash", "-c", "type timeout setsid")
	out, outEnd, err := os.Pipe()
	must.OK(t, err)
	inputEnd, input, err := os.Pipe()
	must.OK(t, err)
	// Without the trap, the end of a terminal's session would end the job.
	h := holder{exec.Command("bash", "-c", "trap '' HUP; "+front+` "$0" "$1"`, os.Args[0], script), t, bufio.NewReader(out), input}
	h.Env, h.Stdout, h.Stderr, h.ExtraFiles = append(os.Environ(), "HOLDER="+mode), outEnd, outEnd, []*os.File{inputEnd}
	h.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: onTerminal}
	if onTerminal {
		h.Stdin = newTerminal(t)
	}
	must.OK(t, h.Start(), outEnd.Close(), inputEnd.Close(), out.SetReadDeadline(time.Now().Add(time.Minute)))
	t.Cleanup(func() { _, _, _, _ = input.Close(), out.Close(), h.Process.Kill(), h.Wait() })
	h.await("begun")
	return h
}

func need(t *testing.T, command ...string) {
	if err := exec.Command(command[0], command[1:]...).Run(); err != nil {
		t.Skipf("needs %q: %v", command, err)
	}
}

func newTerminal(t *testing.T) *os.File {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	must.OK(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n := must.Get(unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN))(t)
	inside := must.Get(os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0))(t)
	t.Cleanup(func() { must.OK(t, inside.Close(), keyboard.Close()) })
	return inside
}

func (h holder) await(want string) {
	h.t.Helper()
	for text := ""; !strings.Contains(text, want); {
		line, err := h.out.ReadString('\n')
		if text += line; err != nil {
			h.t.Fatalf("got %q, want %q: %v", text, want, err)
		}
	}
}

// ends waits until no process has the output open.
func (h holder) ends(want string) {
	h.t.Helper()
	if rest, err := io.ReadAll(h.out); err != nil || !strings.Contains(string(rest), want) {
		h.t.Errorf("got %q, want %q: %v", rest, want, err)
	}
}

const (
	work    = `bash -c 'echo begun; read <&3'`
	noDoubt = "Doubt: Lapsed:false Suspended:false} <nil>"
)

func TestAllProcessesEnd(t *testing.T) {
	testenv.SkipLong(t)
	for name, script := range map[string]string{
		"group":   "timeout 1h " + work + "; :",
		"orphan":  "(timeout 1h " + work + " &); read <&3",
		"stopped": `timeout 1h bash -c 'cat <&3 & kill -STOP $!; echo begun; wait'; :`,
		"forking": `hop() { ((++n == 20)) && echo begun; read -t0 <&3 || { hop & }; }; set -m; (hop); read <&3`,
		"session": `exec setsid bash -c 'cat <&3 & echo begun; wait'`,
	} {
		for s, want := range map[syscall.Signal]string{syscall.SIGUSR1: noDoubt, syscall.SIGTERM: noDoubt, syscall.SIGKILL: ""} {
			for _, onTerminal := range []bool{false, true} {
				t.Run(fmt.Sprint(name, ",", s, ",", onTerminal), func(t *testing.T) {
					h := hold(t, "patient", onTerminal, "exec", script)
					must.OK(t, h.Process.Signal(s))
					h.ends(want)
				})
			}
		}
	}
}

func TestLingeringProcessIsKilled(t *testing.T) {
	testenv.SkipLong(t)
	for _, onTerminal := range []bool{false, true} {
		h := hold(t, "hasty", onTerminal, "exec", "trap '' TERM; set -m; cat <&3 & echo begun")
		h.ends("Killed:false Cut:true " + noDoubt)
	}
}

// daemon starts a session after its parent has exited.
const daemon = `(p=$BASHPID; { while kill -0 $p 2>&-; do sleep .01; done; exec setsid bash -c "echo begun; read <&3; echo alive"; } &)`

// The bystander is a child of the holder, in its group and session.
func TestDaemonsAndBystandersStay(t *testing.T) {
	for _, mode := range []string{"patient", "unguarded"} {
		for _, onTerminal := range []bool{false, true} {
			h := hold(t, mode, onTerminal, "(read <&3; echo alive) & exec", daemon+"; timeout 1h sleep 60; :")
			must.OK(t, h.Process.Signal(syscall.SIGUSR1))
			h.await(fmt.Sprint("Spared:", mode == "patient", " Killed:true Cut:false ", noDoubt))
			must.OK(t, h.input.Close())
			h.ends("alive\nalive\n")
		}
	}
}

// counts reports each SIGTERM, and runs until it is killed.
const counts = `trap 'echo asked' TERM; echo begun; until read -t0 <&3; do read -t 0.01 <&3; done`

// askedOnce waits for the end of a job that counts.
func (h holder) askedOnce() {
	h.t.Helper()
	if rest, err := io.ReadAll(h.out); err != nil || strings.Count(string(rest), "asked\n") != 1 {
		h.t.Errorf("got %q, want one SIGTERM: %v", rest, err)
	}
}

// processes returns the processes of the holder's session.
func (h holder) processes() (all []process) {
	pids, read := processTable()
	for _, pid := range pids {
		if p := read(pid); p.session == h.Process.Pid {
			all = append(all, p)
		}
	}
	return all
}

func TestJobIsAskedOnce(t *testing.T) {
	testenv.SkipLong(t)
	holderAlone := func(h holder) { must.OK(h.t, h.Process.Signal(syscall.SIGTERM)) }
	group := func(h holder) { must.OK(h.t, syscall.Kill(-h.Process.Pid, syscall.SIGTERM)) }
	// The supervisor is stopped meanwhile, so that the result does not depend on the speed of this function. The holder is
	// stopped first, because it continues the supervisor.
	all := func(h holder) {
		must.OK(h.t, h.Process.Signal(syscall.SIGSTOP))
		h.until("the stop of the guard", func(p process) bool {
			return p.stopped || p.pid != h.Process.Pid && (!p.supervisor || !p.signal(syscall.SIGSTOP))
		})
		for _, p := range h.processes() {
			p.signal(syscall.SIGTERM)
		}
		must.OK(h.t, h.Process.Signal(syscall.SIGCONT))
	}
	for name, x := range map[string]struct {
		script string
		signal func(holder)
	}{
		"holder":             {counts, holderAlone},
		"group":              {counts, group},
		"group, job outside": {"set -m; (" + counts + ") & wait", group},
		"all":                {counts, all},
		"all, job outside":   {"set -m; (" + counts + ") & wait", all},
		"nested":             {fmt.Sprintf("exec %q %q", os.Args[0], counts), holderAlone},
	} {
		for _, onTerminal := range []bool{false, true} {
			h := hold(t, "strict", onTerminal, "exec", x.script)
			x.signal(h)
			defer t.Run(fmt.Sprint(name, ",", onTerminal), func(t *testing.T) { // they wait for their kills together
				h.t = t
				h.askedOnce()
			})
		}
	}
}

func TestJobEndsWhileHolderIsStopped(t *testing.T) {
	testenv.SkipLong(t)
	var all []holder
	for _, onTerminal := range []bool{false, true} {
		for _, sign := range []int{1, -1} { // the holder, or its group
			h := hold(t, "brief", onTerminal, "exec", "timeout 1h "+work+"; :")
			must.OK(t, syscall.Kill(sign*h.Process.Pid, syscall.SIGSTOP))
			all = append(all, h)
		}
	}
	for _, h := range all {
		h.until("the end of the job", func(p process) bool { return !p.supervisor || p.zombie })
		must.OK(t, h.Process.Signal(syscall.SIGCONT))
		h.ends("Killed:true Cut:false Doubt: Lapsed:true Suspended:true}")
	}
}

// until waits until all processes of the holder's session meet a condition.
func (h holder) until(what string, ok func(process) bool) {
	h.t.Helper()
	tick, limit := time.Tick(20*time.Millisecond), time.Now().Add(time.Minute)
	for ; slices.ContainsFunc(h.processes(), func(p process) bool { return !ok(p) }); <-tick {
		if time.Now().After(limit) {
			h.t.Fatalf("waiting for %s: %+v", what, h.processes())
		}
	}
}

func TestJobPausesWithHolder(t *testing.T) {
	h := hold(t, "patient", false, "exec", "timeout 1h "+work+"; echo done")
	must.OK(t, h.Process.Signal(syscall.SIGSTOP))
	h.until("the stop of the job", func(p process) bool { return p.stopped || p.parent == h.Process.Pid })
	must.OK(t, h.Process.Signal(syscall.SIGCONT), h.input.Close())
	h.ends("done\n{Code:0")
}

func TestJobControlDoesNotStopHolderAlone(t *testing.T) {
	for _, mode := range []string{"patient", "unguarded"} {
		// The holder's parent controls jobs, or the kernel would discard the signals.
		h := hold(t, mode, false, "set -m; trap : EXIT;", work)
		for _, p := range h.processes() {
			if p.parent != h.Process.Pid {
				continue
			}
			h.until("the holder's handlers", func(process) bool { return catches(p.pid, syscall.SIGTTOU) })
			for _, s := range []syscall.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGUSR1} {
				p.signal(s)
			}
		}
		h.await("Killed:true")
	}
}

func catches(pid int, s syscall.Signal) bool {
	status, _ := os.ReadFile(fmt.Sprint("/proc/", pid, "/status"))
	_, mask, _ := strings.Cut(string(status), "SigCgt:")
	var caught uint64
	_, _ = fmt.Sscanf(mask, "%x", &caught)
	return caught>>(s-1)&1 == 1
}

func TestSupervisorHasAName(t *testing.T) {
	const script = `echo begun; cat /proc/$PPID/comm; tr '\0' ' ' </proc/$PPID/cmdline`
	hold(t, "patient", false, "exec", script).ends("lock-guard\nlock-guard ")
}

// A program that its user may not read is hidden from that user. The test binary is reached through a descriptor.
func TestHiddenProcessIsKilled(t *testing.T) {
	const hiding = `unshare -m sh -c 'mount -t proc -o hidepid=2 proc /proc && exec 4<"$1" && shift &&
		mount -t tmpfs none /mnt && install -m 711 /bin/cat /mnt &&
		exec setpriv --reuid 65534 --regid 65534 --clear-groups /proc/self/fd/4 "$@"' sh`
	need(t, "bash", "-c", hiding+` "$0" -test.list=none`, os.Args[0])
	h := hold(t, "patient", false, "exec "+hiding, `timeout 1h /mnt/cat <(echo begun) - <&3; :`)
	must.OK(t, h.Process.Signal(syscall.SIGUSR1))
	h.ends(noDoubt)
}

func TestSignalsForTheSupervisor(t *testing.T) {
	hold(t, "patient", false, "exec", "echo begun; kill $PPID; read <&3").ends("Code:143")
	hold(t, "patient", false, "exec", "set -m; cat <&3 & echo begun; kill -9 0").ends("Cut:true " + noDoubt)
}

func TestJobEndsWithItsSupervisor(t *testing.T) {
	const kills = " & echo begun; kill -9 $PPID; wait"
	for _, onTerminal := range []bool{false, true} {
		for _, script := range []string{"cat <&3", "set -m; cat <&3", "(timeout 1h cat <&3 &); cat <&3"} {
			hold(t, "patient", onTerminal, "exec", script+kills).ends("Unsupervised:true Spared:false Killed:true")
		}
	}
	// A holder with other children cannot tell whose orphans it has adopted, so only the anchor ends the job.
	h := hold(t, "patient", false, "(read <&3; echo alive) & exec", "(read <&3; echo job)"+kills)
	h.await("guarded it has ended")
	must.OK(t, h.input.Close())
	if rest, err := io.ReadAll(h.out); err != nil || string(rest) != "alive\n" {
		t.Errorf("got %q, want only the bystander: %v", rest, err)
	}
}

func TestLateSupervisorStartsCommand(t *testing.T) {
	hold(t, "late", false, "exec", "echo begun").ends("Code:0")
}

func TestSurvivorKeepsTheLockAndIsReported(t *testing.T) {
	const powerless, other = "setpriv --bounding-set -kill --inh-caps -kill ", "setpriv --reuid 65534 "
	need(t, "bash", "-c", powerless+other+"true")
	h := hold(t, "powerless", false, "exec "+powerless, other+work+"; :")
	must.OK(t, h.Process.Signal(syscall.SIGTERM))
	h.await("the lock stays held")
	must.OK(t, h.Process.Signal(syscall.SIGUSR1))
	h.await("Doubt:process ")
}

func TestWithoutProc(t *testing.T) {
	const hidden = `unshare -m sh -c 'mount -t tmpfs none /proc && exec "$@"' sh`
	need(t, "bash", "-c", hidden+` "$0" -test.list=none`, os.Args[0])
	h := hold(t, "patient", false, "exec "+hidden, "exec timeout 1h "+work)
	must.OK(t, h.Process.Signal(syscall.SIGUSR1))
	h.ends(unlisted)
}

func TestCommandThatCannotStart(t *testing.T) {
	_, err := Run(t.Context(), t.Context(), exec.Command(os.DevNull), Limits{ValidUntil: validFor(time.Hour)})
	if err == nil || !strings.Contains(err.Error(), os.DevNull) {
		t.Errorf("got %v", err)
	}
}
