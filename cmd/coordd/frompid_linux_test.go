package main

import (
	"encoding/json"
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// startUntilEnd starts a process that ends with the test, and returns its id.
func startUntilEnd(t *testing.T, cmd *osexec.Cmd) string {
	t.Helper()
	must.OK(t, cmd.Start())
	t.Cleanup(func() {
		must.OK(t, cmd.Process.Kill())
		_ = cmd.Wait() // reports the signal
	})
	return strconv.Itoa(cmd.Process.Pid)
}

// startMemberIn starts the member m1 in dir, as the image does, and returns its process id. A variable names its
// configuration file, and all its paths are relative.
func startMemberIn(t *testing.T, dir string, attr *syscall.SysProcAttr) string {
	t.Helper()
	settings := fmt.Sprintf("name: m1\ndata-dir: volume/$data\nunsafe-no-fsync: true\n"+
		"listen-client-urls: http://%s\nlisten-peer-urls: http://%s\n", testport.Address(t), testport.Address(t))
	must.OK(t, os.WriteFile(filepath.Join(dir, "m1.yaml"), []byte(settings), 0o600))
	log := newOutput()
	pid := startUntilEnd(t, &osexec.Cmd{
		Path: must.Get(os.Executable())(t), Args: []string{"coordd", "/usr/local/bin/etcd"}, Dir: dir,
		Env: []string{asProgram + "=1", "ETCD_CONFIG_FILE=m1.yaml"}, Stderr: log, SysProcAttr: attr,
	})
	log.wait(t, "ready to serve client requests", 1, nil)
	return pid
}

// plannedDir returns the data directory in the plan for the member with a process id.
func plannedDir(t *testing.T, pid string) (dir, stderr string) {
	t.Helper()
	_, stdout, stderr := exec(t, nil, "rebuild", "--dry-run", "-w", "json", "--from-pid", pid)
	var plan struct {
		Dir string `json:"data_dir"`
	}
	_ = json.Unmarshal([]byte(stdout), &plan) // the caller shows the error of the command
	return plan.Dir, stderr
}

func TestFromPID(t *testing.T) {
	testenv.SkipLong(t)
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	pid := startMemberIn(t, dir, nil)
	before := must.Get(os.Getwd())(t)
	if got, stderr := plannedDir(t, pid); got != dir+"/volume/$data" {
		t.Errorf("the plan is for %q: %s", got, stderr)
	}
	if after := must.Get(os.Getwd())(t); after != before {
		t.Errorf("the command's own paths begin at %s, want %s", after, before)
	}

	put := osexec.Command(must.Get(os.Executable())(t), "put", "k")
	// The command waits for its value.
	must.Get(put.StdinPipe())(t)
	put.Env = []string{asProgram + "=1"}
	refusals := map[string]string{
		startUntilEnd(t, osexec.Command("sleep", "600")): "whose name does not begin with coordd",
		startUntilEnd(t, put):                            "not a coordd member",
		"0":                                              "no such process",
	}
	for other, want := range refusals {
		if _, stderr := plannedDir(t, other); !strings.Contains(stderr, want) || !strings.Contains(stderr, pid) {
			t.Errorf("process %s: got %q, want %q and the member's id", other, stderr, want)
		}
	}
	if _, _, stderr := exec(t, nil, "rejoin", "--from-pid", pid, "--from-env"); !strings.Contains(stderr, "omit it") {
		t.Errorf("two sources of settings: %s", stderr)
	}
}

func TestFromPIDIgnoresTheShellsVariablesForABucket(t *testing.T) {
	pid := startMemberIn(t, t.TempDir(), nil)
	names := []string{"AWS_ENDPOINT_URL", "AWS_PROFILE", "https_proxy", "SSL_CERT_FILE"}
	for _, name := range names {
		t.Setenv(name, "shell")
	}
	// The command runs in this process.
	if dir, stderr := plannedDir(t, pid); dir == "" {
		t.Fatal(stderr)
	}
	for _, name := range names {
		if value, set := os.LookupEnv(name); set {
			t.Errorf("the command has run with %s=%s", name, value)
		}
	}
}

func TestFromPIDRefusesAnotherUser(t *testing.T) {
	cmd := osexec.Command("sleep", "600")
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if err := cmd.Start(); err != nil {
		t.Skipf("only root can start a process of another user: %v", err)
	}
	_, stderr := plannedDir(t, strconv.Itoa(cmd.Process.Pid))
	must.OK(t, cmd.Process.Kill())
	_ = cmd.Wait() // reports the signal
	if !strings.Contains(stderr, "belongs to the user 65534") {
		t.Error(stderr)
	}
}

func TestFromPIDComparesMounts(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	volume := filepath.Join(dir, "volume")
	must.OK(t, os.Mkdir(volume, 0o700))
	testenv.BindMount(t, t.TempDir(), volume, false)
	pid := startMemberIn(t, dir, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS})
	if got, stderr := plannedDir(t, pid); got != volume+"/$data" {
		t.Errorf("with the same files in both namespaces, the plan is for %q: %s", got, stderr)
	}
	must.OK(t, unix.Unmount(volume, unix.MNT_DETACH))
	if _, stderr := plannedDir(t, pid); !strings.Contains(stderr, "its "+volume+"/$data is not the one") {
		t.Errorf("with a volume that only the member has: %s", stderr)
	}
}

func TestMemberKnowsItsContainer(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	for flags, want := range map[uintptr]uint32{0: 0, syscall.CLONE_NEWPID: 1} {
		args, url := serverFlags(t)
		cmd := osexec.Command(must.Get(os.Executable())(t), args...)
		log := newOutput()
		cmd.Env, cmd.Stderr = []string{asProgram + "=1"}, log
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags}
		startUntilEnd(t, cmd)
		log.wait(t, "ready to serve client requests", 1, nil)
		c := must.Get(client.New([]string{url}))(t)
		d := must.Get(c.Describe(t.Context(), ""))(t)
		must.OK(t, c.Close())
		if got := d.Members[0].Report.ContainerPid; got != want {
			t.Errorf("with the clone flags %x, the member reports the process id %d, want %d", flags, got, want)
		}
	}
}
