package cluster_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// TestProcesses checks that members can be paused, killed, stopped and started again.
func TestProcesses(t *testing.T) {
	c := cluster.New(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Etcd(t).Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	leader := c.Leader(t)
	leader.Pause()
	if !leader.Running() || !leader.Paused() {
		t.Error("a paused member is not reported as running and paused")
	}
	t.Run("stopped", func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("only Linux shows the state of a process in /proc")
		}
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", leader.Pid())); err != nil || strings.Contains(string(stat), ") R") || strings.Contains(string(stat), ") S") {
			t.Errorf("Pause has returned before the process stopped: %s, %v", stat, err)
		}
	})
	if next := c.Leader(t); next == leader {
		t.Error("the leader is still the leader while it is paused")
	}
	leader.Resume()
	leader.Kill()
	if leader.Running() || leader.Start() != nil || leader.WaitReady(cluster.StartLimit) != nil {
		t.Error("the member does not start again after SIGKILL")
	}
	if err := leader.Start(); err == nil {
		t.Error("Start succeeded for a running member")
	}
	if state := leader.Stop(); state == nil || state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the state after SIGTERM is %v", state)
	}
	if !strings.Contains(leader.Log(), "received signal; shutting down") {
		t.Errorf("the log does not mention the signal:\n%s", leader.Log())
	}
	c.Start(t)
	if rev := c.SameHash(t, time.Minute); rev != 2 {
		t.Errorf("the revision is %d after one put, want 2", rev)
	}
}

func TestCrash(t *testing.T) {
	for _, text := range []string{"panic: x\n\ngoroutine 1 [running]:", "fatal error: all goroutines are asleep"} {
		if cluster.Crash(text) == nil {
			t.Errorf("Crash(%q) returned no error", text)
		}
	}
	if err := cluster.Crash(`{"level":"info","msg":"ready"}`); err != nil {
		t.Error(err)
	}
}

// TestSelfChecks checks that the members of tests get their self-checks, and measured members do not.
func TestSelfChecks(t *testing.T) {
	expect := func(of testing.TB, want string) {
		m := cluster.NewMember(of, "m")
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", "printf %s $COORDD_VERIFY"}
			return func() {}, nil
		}
		if err := m.Start(); err != nil {
			t.Error(err)
		}
		m.AwaitEnd(cluster.StartLimit)
		if got := m.Log(); got != want {
			t.Errorf("a member of a %T has COORDD_VERIFY=%s, want %s", of, got, want)
		}
	}
	for _, inherited := range []string{"", "all"} {
		t.Setenv("COORDD_VERIFY", inherited)
		expect(t, "all")
	}
	testing.Benchmark(func(b *testing.B) {
		expect(b, "cheap")
		b.SkipNow() // one round is enough
	})
	cluster.WithoutSelfChecks(t)
	expect(t, "cheap")
}
