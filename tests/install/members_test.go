package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// process is a command that runs in the background.
type process struct {
	cmd  *exec.Cmd
	log  string // path of its output
	wait func() error
}

// start starts a command, which runs at most until the end of the test.
func start(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "output"))
	must.OK(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must.OK(t, cmd.Start())
	p := &process{cmd, log.Name(), sync.OnceValue(cmd.Wait)}
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), p.wait() // it may have ended
		if text := read(t, p.log); t.Failed() {
			t.Logf("end of the output of %q:\n%s", cmd.Args, text[max(0, len(text)-3000):])
		}
	})
	return p
}

// await waits until the output contains a text, and returns the output.
func (p *process) await(t *testing.T, text string) (all string) {
	t.Helper()
	cluster.Eventually(t, cluster.StartLimit, func() error {
		if all = read(t, p.log); !strings.Contains(all, text) {
			return fmt.Errorf("%q has not printed %q", p.cmd.Args, text)
		}
		return nil
	})
	return all
}

// stop ends the process like a supervisor.
func (p *process) stop(t *testing.T) {
	t.Helper()
	must.OK(t, p.cmd.Process.Signal(syscall.SIGTERM))
	_ = p.wait() // a member dies by the signal
}

// addresses are those of three members.
type addresses struct{ peers, clients [3]string }

func reserve(t *testing.T) (a addresses) {
	for i := range 3 {
		a.peers[i], a.clients[i] = testport.Address(t), testport.Address(t)
	}
	return a
}

func (a addresses) join() string { return strings.Join(a.peers[:], ",") }

// checkService checks that three members form one cluster, and serve a put, a watch and a lock. The
// function coordd returns a command of the installed program.
func checkService(t *testing.T, a addresses, coordd func(args ...string) *exec.Cmd) {
	t.Helper()
	at := func(member int, name string, args ...string) *exec.Cmd {
		return coordd(append([]string{name, "--endpoints", a.clients[member], "--dial-timeout=1m", "--command-timeout=1m"}, args...)...)
	}
	for i := range 3 {
		cluster.Eventually(t, cluster.StartLimit, func() error {
			list, err := try(at(i, "member", "list"))
			if err == nil && strings.Count(list, ", started, ") != 3 {
				err = fmt.Errorf("the members are:\n%s", list)
			}
			return err
		})
	}
	watch := start(t, at(1, "watch", "--rev=1", "greeting"))
	cluster.Eventually(t, cluster.StartLimit, func() error { // on a busy machine, the leader may change
		_, err := try(at(0, "put", "greeting", "hello"))
		return err
	})
	watch.await(t, "PUT\ngreeting\nhello\n")
	watch.stop(t)

	holder := start(t, at(2, "lock", "--ttl=600", "job"))
	first := holder.await(t, "job/")
	waiter := start(t, at(0, "lock", "--ttl=600", "job"))
	cluster.Eventually(t, cluster.StartLimit, func() error {
		keys, err := try(at(1, "get", "--prefix", "--keys-only", "job/"))
		if err == nil && len(strings.Fields(keys)) != 2 {
			err = fmt.Errorf("want the keys of a holder and a waiter, got %q", keys)
		}
		return err
	})
	if got := read(t, waiter.log); strings.Contains(got, "job/") {
		t.Errorf("%q and %q hold the lock at the same time", first, got)
	}
	holder.stop(t)
	waiter.await(t, "job/")
	waiter.stop(t)
}
