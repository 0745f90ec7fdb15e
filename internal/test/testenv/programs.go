package testenv

// This file finds the releases of etcd, Kubernetes, Helm and SeaweedFS that tests run. The script .ci/programs
// installs them.
//
// A test whose program is missing is skipped, or fails if COORDD_TEST_CLIENTS is "required".

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// EtcdVersions returns the releases of etcd to test with. Short runs leave out 3.5, so that they need not build it.
func EtcdVersions() []string {
	if testing.Short() {
		return []string{"3.6", "3.7"}
	}
	return []string{"3.5", "3.6", "3.7"}
}

// Etcd returns the path of the program "etcd", "etcdctl" or "etcdutl" of one of EtcdVersions.
func Etcd(t testing.TB, version, program string) string {
	t.Helper()
	return find(t, "etcd-"+version, program)
}

// Kubernetes returns the path of a program of the control plane, such as "kube-apiserver".
func Kubernetes(t testing.TB, program string) string {
	t.Helper()
	return find(t, "kubernetes", program)
}

// Helm returns the path of the program helm.
func Helm(t testing.TB) string {
	t.Helper()
	return find(t, "helm", "helm")
}

// Compose returns the path of the program docker-compose.
func Compose(t testing.TB) string {
	t.Helper()
	return find(t, "compose", "docker-compose")
}

// SeaweedFS returns the path of the program weed, which has a server for S3.
func SeaweedFS(t testing.TB) string {
	t.Helper()
	return find(t, "seaweedfs", "weed")
}

// Debian returns the path of a program of a Debian package.
func Debian(t testing.TB, program, debianPackage string) string {
	t.Helper()
	return lookUp(t, program, "apt-get install "+debianPackage)
}

// Missing skips a test that cannot run a program, or fails it if COORDD_TEST_CLIENTS is "required".
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("COORDD_TEST_CLIENTS") == "required" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

func find(t testing.TB, release, program string) string {
	t.Helper()
	dir := os.Getenv("COORDD_TEST_PROGRAMS")
	if dir == "" {
		dir = filepath.Join(os.Getenv("HOME"), ".cache", "coordd-test")
	}
	return lookUp(t, filepath.Join(dir, release, "bin", program), "bash .ci/programs "+release)
}

// lookUp returns the path of a program. If it is missing, the message has the command install.
func lookUp(t testing.TB, program, install string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		Missing(t, "%v; install it with: %s", err, install)
	}
	return path
}
