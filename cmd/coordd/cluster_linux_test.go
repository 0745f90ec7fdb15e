package main

import (
	"bytes"
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// processes returns the ids of the running members whose data directory begins with a path.
func processes(t *testing.T, path string) (ids []int) {
	for _, file := range must.Get(filepath.Glob("/proc/[0-9]*/cmdline"))(t) {
		if line, _ := os.ReadFile(file); bytes.Contains(line, []byte("\x00--data-dir="+path)) {
			ids = append(ids, must.Get(strconv.Atoi(filepath.Base(filepath.Dir(file))))(t))
		}
	}
	return ids
}

// The program is deleted while it runs, as go run may do. Then a member and the supervisor are killed from outside.
func TestClusterEndsWithItsSupervisor(t *testing.T) {
	c, program := newLocalCluster(t), filepath.Join(t.TempDir(), "coordd")
	self := must.Get(os.Executable())(t)
	if os.Link(self, program) != nil {
		must.OK(t, osexec.Command("cp", self, program).Run())
	}
	out, parent := newOutput(), osexec.CommandContext(t.Context(), program, strings.Fields(c.line())...)
	parent.Env, parent.Stdout, parent.Stderr = append(os.Environ(), asProgram+"=1"), out, out
	must.OK(t, parent.Start())
	defer parent.Wait()         // error ignored: it is killed
	defer parent.Process.Kill() // error ignored: only needed after a failure
	out.wait(t, "Interrupt with ^C", 1, nil)
	succeeds(t, "put k 1"+c.at(1))

	must.OK(t, os.Remove(program), syscall.Kill(processes(t, c.dir+"/m1")[0], syscall.SIGKILL))
	out.wait(t, "member m1 has stopped: signal: killed", 1, nil)
	c.does("start m1", "^Started m1")
	c.does("pause m2", "^Paused m2")
	old := processes(t, c.dir+"/")
	if len(old) != 3 {
		t.Fatalf("the members are %v", old)
	}
	must.OK(t, parent.Process.Kill())
	c.start("").has("1")
	for _, id := range old {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", id)); len(line) > 0 {
			t.Errorf("process %d is left: %q", id, line)
		}
	}
}
