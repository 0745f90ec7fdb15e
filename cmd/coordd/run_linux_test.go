package main

import (
	"fmt"
	"os"
	osexec "os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// serviceScript reports its start and its signals. At SIGTERM, it counts its keys. Its child ignores that signal.
const serviceScript = `
trap 'echo "keys: [$("$0" get --keys-only web/a)]"; kill -9 $!; exit 7' TERM
trap 'echo got HUP' HUP
(trap '' TERM; echo "child runs"; exec sleep 600) &
echo "started $KV_COLOR as $$ $PPID $!."
while :; do wait; done`

// runner is a process of coordd run, with a member of its own.
type runner struct {
	*testing.T
	cmd *osexec.Cmd
	c   *client.Client
	out *output
	// The ids of the processes of the first instance.
	service, guard, child int
}

func startRunner(t *testing.T, flags ...string) *runner {
	testenv.SkipLong(t)
	t.Parallel()
	member := startServer(t, `exec "$0" "$@"`, nil)
	member.waitReady(t)
	r := &runner{T: t, c: must.Get(client.New([]string{member.url}))(t), out: newOutput()}
	t.Cleanup(func() { _ = r.c.Close() })
	must.Get(r.c.Put(t.Context(), "config/color", "red"))(t)

	args := append([]string{"run", "--register", "web/a=here", "--env-prefix", "config/", "--splay", "0", "--drain", "0", "--stop-timeout", "1h"}, flags...)
	r.cmd = osexec.CommandContext(t.Context(), os.Args[0], append(args, "--", "sh", "-c", serviceScript, os.Args[0])...)
	r.cmd.Env = append(os.Environ(), asProgram+"=1", "COORDD_ENDPOINTS="+member.url, "COORDD_COMMAND_TIMEOUT=1m")
	r.cmd.Stdout = r.out
	r.cmd.Stderr = r.out
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// Under nohup, run would inherit that SIGHUP is ignored. A signal that has a handler gets its default instead.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	must.OK(t, r.cmd.Start())
	t.Cleanup(func() { _ = r.cmd.Wait() }) // The end of the context has killed it.
	r.awaitText("child runs")
	r.awaitText("started red as")
	_, ids, _ := strings.Cut(r.out.String(), "started red as")
	must.Get(fmt.Sscanf(ids, "%d %d %d.", &r.service, &r.guard, &r.child))(t)
	r.awaitKeys(1)
	return r
}

func (r *runner) awaitText(text string) { r.out.wait(r.T, text, 1, nil) }

func (r *runner) awaitKeys(n int64) {
	testbed.Until(r, fmt.Sprint(n, " keys"), func() bool { return must.Get(r.c.Get(r.Context(), "web/a"))(r).Count == n })
}

func TestRunRestartsAndStops(t *testing.T) {
	r := startRunner(t, "--ttl", "600")
	must.OK(t, r.cmd.Process.Signal(syscall.SIGHUP))
	r.awaitText("got HUP")
	must.Get(r.c.Put(t.Context(), "config/color", "blue"))(t)
	r.awaitText("started blue")
	r.awaitKeys(1)
	must.OK(t, r.cmd.Process.Signal(syscall.SIGTERM))
	_ = r.cmd.Wait() // The exit code is checked below.
	if code := r.cmd.ProcessState.ExitCode(); code != 7 || strings.Count(r.out.String(), "keys: []") != 2 {
		t.Errorf("exit code %d:\n%s", code, r.out)
	}
}

func TestRunLosesKeyAfterKill(t *testing.T) {
	for name, victims := range map[string]func(*runner) []int{
		"service": func(r *runner) []int { return []int{r.service} }, // Its child has an hour to end.
		"guard":   func(r *runner) []int { return []int{r.guard} },
		"run":     func(r *runner) []int { return []int{r.cmd.Process.Pid} },
		"all":     func(r *runner) []int { return []int{r.cmd.Process.Pid, r.guard, r.service} },
	} {
		t.Run(name, func(t *testing.T) {
			r := startRunner(t, "--ttl", "2")
			for _, pid := range victims(r) {
				_ = syscall.Kill(pid, syscall.SIGKILL) // It may have died with the one before.
			}
			r.awaitKeys(0)
			if name != "service" {
				_ = r.cmd.Wait() // It returns when no process has the output open.
			}
		})
	}
}

// The check leaves an orphan each time, which run inherits as the first process of a container would.
func TestRunFollowsCheckAndReaps(t *testing.T) {
	dir := t.TempDir()
	check := fmt.Sprintf(`cd %q; sleep 600 & echo $! >>orphans; test "$KV_COLOR" = red && test ! -e sick`, dir)
	r := startRunner(t, "--check-command", check, "--check-interval", "500ms")
	must.OK(t, os.WriteFile(filepath.Join(dir, "sick"), nil, 0o600))
	r.awaitText("failed 3 times")
	r.awaitKeys(0)
	must.OK(t, os.Remove(filepath.Join(dir, "sick")))
	r.awaitKeys(1)
	for pid := range strings.FieldsSeq(string(must.Get(os.ReadFile(filepath.Join(dir, "orphans")))(t))) {
		testbed.Until(t, "the end of process "+pid, func() bool {
			_, err := os.Stat("/proc/" + pid)
			return err != nil
		})
	}
}

func TestRunRefusesBadFlags(t *testing.T) {
	for line, want := range map[string]string{
		"--register=":                                         "--register is empty",
		"--register a":                                        "KEY=VALUE",
		"--register a=b --ttl 0":                              "bad --ttl",
		"--register a=b --stop-timeout=-1s":                   "negative",
		"--register a=b --check-url :8080":                    "no HTTP or HTTPS URL",
		"--register a=b --check-command (":                    "cannot run --check-command",
		"--register a=b --check-command x --check-url y":      "exclude each other",
		"--register a=b --check-command x --check-interval 0": "greater than 0",
		"--check-command x":                                   "no effect without --register",
		"--export PORT":                                       "no effect without --env-prefix",
		"--env-prefix config/web":                             "as in config/web/",
		"--env-prefix c/ --export PORT,PATH":                  "KV_PATH",
		"--env-prefix c/ --register c/a=b":                    "each registration would restart",
	} {
		code, out, errOut := exec(t, nil, strings.Fields("run --endpoints 127.0.0.1:0 "+line+" -- echo ran")...)
		if code != cli.ExitArguments || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit code %d: %s%s", line, code, out, errOut)
		}
	}
}
