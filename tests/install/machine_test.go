package install

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// machine is a mount namespace with a copy-on-write view of this system. It has its own /run, so
// nothing in it reaches a service of the system.
type machine struct {
	t   *testing.T
	pid string // a process in the namespace
	dir string // root directory of the machine, in the namespace
}

const mountMachine = `
	mount -t tmpfs changes "$1"
	cd "$1"
	mkdir -m 755 upper work root
	mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work machine root
	mount -t proc proc root/proc
	mount -t tmpfs -o mode=755 run root/run
	mount -t tmpfs -o mode=755 dev root/dev
	touch root/dev/null
	mount --bind /dev/null root/dev/null
	echo ready
	exec cat`

func newMachine(t *testing.T) machine {
	t.Helper()
	dir := t.TempDir()
	holder := command("sh", "-ec", mountMachine, "sh", dir)
	holder.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS // Go also makes all mounts private
	var stderr bytes.Buffer
	holder.Stderr = &stderr
	stdin, err := holder.StdinPipe()
	must.OK(t, err)
	stdout, err := holder.StdoutPipe()
	must.OK(t, err)
	if err := holder.Start(); err != nil {
		missing(t, "the test needs a mount namespace: %v", err)
	}
	if !bufio.NewScanner(stdout).Scan() {
		missing(t, "the test needs to mount an overlay: %v: %s", holder.Wait(), &stderr)
	}
	t.Cleanup(func() { _, _ = stdin.Close(), holder.Wait() }) // the mounts end with the namespace
	return machine{t, fmt.Sprint(holder.Process.Pid), filepath.Join(dir, "root")}
}

// path returns the path by which the test reaches a file of the machine.
func (m machine) path(name string) string { return filepath.Join("/proc", m.pid, "root", m.dir, name) }

func (m machine) write(name, text string, mode os.FileMode) {
	m.t.Helper()
	must.OK(m.t, os.WriteFile(m.path(name), []byte(text), mode))
}

func (m machine) has(name string) bool {
	_, err := os.Lstat(m.path(name))
	return err == nil
}

// mount runs mount in the namespace, outside of the root directory.
func (m machine) mount(args ...string) {
	m.t.Helper()
	output(m.t, command("nsenter", slices.Concat([]string{"--target", m.pid, "--mount", "mount"}, args)...))
}

// command returns a command that runs in the machine, as root.
func (m machine) command(args ...string) *exec.Cmd {
	cmd := command("nsenter", slices.Concat([]string{"--target", m.pid, "--mount", "chroot", m.dir}, args)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", cluster.SelfChecks()}
	return cmd
}

// unit has the values of a file with assignments, by key.
type unit map[string][]string

func parseUnit(text string) unit {
	u := unit{}
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			u[key] = append(u[key], value)
		}
	}
	return u
}

func (u unit) words(key string) []string { return strings.Fields(strings.Join(u[key], " ")) }

// confine creates the directories of a unit on this system's disk, and makes all other files read-only.
func (m machine) confine(u unit) {
	m.t.Helper()
	for key, parent := range map[string]string{"StateDirectory": "/var/lib", "LogsDirectory": "/var/log"} {
		for _, name := range u.words(key) {
			dir := filepath.Join(parent, name)
			must.OK(m.t, os.Mkdir(m.path(dir), 0o700))
			m.mount("--bind", m.t.TempDir(), filepath.Join(m.dir, dir))
			output(m.t, m.command("chown", u["User"][0]+":"+u["Group"][0], dir))
		}
	}
	m.mount("-o", "remount,bind,ro", m.dir)
}

// service returns the command of a unit, with its user and its variables, after the words of prefix. The
// capability IPC_LOCK takes the place of LimitMEMLOCK, which root may not raise in a container.
func (m machine) service(u unit, host string, prefix ...string) *exec.Cmd {
	cmd := m.command(slices.Concat([]string{
		"setpriv", "--reuid", u["User"][0], "--regid", u["Group"][0], "--clear-groups", "--no-new-privs", "--pdeathsig", "KILL",
		"--inh-caps", "+ipc_lock", "--ambient-caps", "+ipc_lock",
	}, prefix, u.words("ExecStart"))...)
	for _, variable := range u.words("Environment") {
		cmd.Env = append(cmd.Env, strings.ReplaceAll(variable, "%H", host))
	}
	for name, values := range parseUnit(read(m.t, m.path(u["EnvironmentFile"][0]))) {
		cmd.Env = append(cmd.Env, name+"="+values[len(values)-1])
	}
	return cmd
}

// allowedCalls returns the system calls that the filter of a unit lets pass.
func allowedCalls(t *testing.T, u unit) map[string]bool {
	allowed := map[string]bool{}
	var set func(name string, allow bool)
	set = func(name string, allow bool) {
		if !strings.HasPrefix(name, "@") {
			allowed[name] = allow
			return
		}
		_, members, _ := strings.Cut(output(t, command("systemd-analyze", "syscall-filter", name)), "\n")
		for line := range strings.Lines(members) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				set(line, allow)
			}
		}
	}
	for _, line := range u["SystemCallFilter"] {
		names, deny := strings.CutPrefix(line, "~")
		for name := range strings.FieldsSeq(names) {
			set(name, !deny)
		}
	}
	return allowed
}
