package job

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// The test runs again with an empty /proc of its own, in which it lists one more of its children for each search.
func TestSignalGivesUpOnAJobThatKeepsGrowing(t *testing.T) {
	if os.Getenv("EMPTY_PROC") == "" {
		const again = `EMPTY_PROC=1 unshare -m sh -c 'mount -t tmpfs none /proc && exec "$@"' sh "$0" "$@"`
		need(t, "sh", "-c", again, os.Args[0], "-test.list=none")
		if out, err := exec.Command("sh", "-c", again, os.Args[0], "-test.timeout=1m", "-test.run", t.Name()).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	children := make([]*exec.Cmd, maxRounds+1)
	for i := range children {
		children[i] = exec.Command("cat")
		input := must.Get(children[i].StdinPipe())(t)
		defer input.Close()
		must.OK(t, children[i].Start())
	}
	job := tree{command: children[0].Process.Pid}
	list := func(c *exec.Cmd) {
		dir, stat := fmt.Sprint("/proc/", c.Process.Pid), fmt.Sprint("(cat) S ", job.command, strings.Repeat(" 0", 18))
		must.OK(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/stat", []byte(stat), 0o600))
	}
	list(children[0])

	// Each search waits at this pipe after it has read the directory.
	own := fmt.Sprint(os.Getpid())
	pipe := "/proc/" + own + "/stat"
	must.OK(t, os.Symlink(own, "/proc/self"), os.Mkdir("/proc/"+own, 0o700), syscall.Mkfifo(pipe, 0o600))
	signaled := make(chan map[int]bool)
	go func() { signaled <- job.signal(syscall.SIGKILL, nobody) }()
	for round := 1; round <= maxRounds; round++ {
		search := must.Get(os.OpenFile(pipe, os.O_WRONLY, 0))(t)
		list(children[round])
		must.OK(t, os.Remove(pipe))
		if round < maxRounds {
			must.OK(t, syscall.Mkfifo(pipe, 0o600))
		}
		must.OK(t, search.Close())
	}
	if got := len(<-signaled); got != maxRounds {
		t.Fatalf("%d processes got the signal, want %d", got, maxRounds)
	}
	for i, c := range children[:maxRounds] {
		if err := c.Wait(); fmt.Sprint(err) != "signal: killed" {
			t.Errorf("process %d ended with %v", i, err)
		}
	}
}

// This process stands for a wrapper that does not stop.
func TestLostLockEndsWaitForWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const left = 10 * time.Millisecond
		lost := make(chan struct{})
		g := newSupervisor(setup{}, nil)
		g.job.lost = lost
		time.AfterFunc(left, func() {
			for _, asleep := range []bool{false, true, false} {
				g.announce(asleep)
			}
			close(lost)
		})
		begin := time.Now()
		g.job.awaitStop(os.Getpid(), begin.Add(wrapperWait))
		if waited := time.Since(begin); waited != left {
			t.Errorf("waited for %v, want %v", waited, left)
		}
		if <-g.asleep {
			t.Error("the holder counts as suspended")
		}
	})
}
