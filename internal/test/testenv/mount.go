//go:build linux

package testenv

// This file runs tests that mount file systems. Such a test runs in a process of its own, whose
// mounts nobody else sees. It needs no privileges if the system has user namespaces.

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// inside is set in the process that may mount file systems.
const inside = "COORDD_TEST_MOUNTS"

// InsideMountNamespace reports whether the test may mount file systems. If not, InsideMountNamespace runs the test
// again in a process that may, and the caller must return. It skips the test if the system does not allow that.
func InsideMountNamespace(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inside) != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	for _, refused := range []error{syscall.EPERM, syscall.EACCES, syscall.ENOSPC} {
		if errors.Is(err, refused) {
			t.Skipf("the system does not allow user namespaces: %v", err)
		}
	}
	switch {
	case err != nil:
		t.Fatalf("%v\n%s", err, out)
	case strings.Contains(string(out), "--- SKIP"):
		t.Skipf("%s", out)
	}
	return false
}

// BindMount makes the directory from visible at the directory to, until the process ends.
func BindMount(t *testing.T, from, to string, readOnly bool) {
	t.Helper()
	err := unix.Mount(from, to, "", unix.MS_BIND, "")
	if err == nil && readOnly {
		err = unix.Mount("", to, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	if err != nil {
		t.Skipf("the system does not allow mounts: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(to, unix.MNT_DETACH) }) // so that the directory can be deleted
}

// SmallMount returns a new directory on a file system in memory with the given size in bytes.
func SmallMount(t *testing.T, size int) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("coordd-tests", dir, "tmpfs", 0, "size="+strconv.Itoa(size)); err != nil {
		t.Skipf("the system does not allow mounts: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // so that the directory can be deleted
	return dir
}

// ContainerMount starts a process with mounts of its own, and returns its /proc/PID/root. Only that process has a
// volume at the directory volume.
func ContainerMount(t *testing.T, volume string) (root string) {
	t.Helper()
	if err := unix.Mount("coordd-tests", volume, "tmpfs", 0, ""); err != nil {
		t.Skipf("the system does not allow mounts: %v", err)
	}
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err := errors.Join(err, unix.Unmount(volume, 0)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			t.Error(err)
		}
	})
	return "/proc/" + strconv.Itoa(cmd.Process.Pid) + "/root"
}
