// Package testprog finds the releases of etcd and Kubernetes that tests run. The script .ci/programs installs them.
//
// A test whose program is missing is skipped, or fails if COORDD_TEST_CLIENTS is "required".
package testprog

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// EtcdVersions are the releases of etcd that Etcd finds.
var EtcdVersions = []string{"3.5", "3.6", "3.7"}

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

func find(t testing.TB, release, program string) string {
	t.Helper()
	dir := os.Getenv("COORDD_TEST_PROGRAMS")
	if dir == "" {
		dir = filepath.Join(os.Getenv("HOME"), ".cache", "coordd-test")
	}
	path, err := exec.LookPath(filepath.Join(dir, release, "bin", program))
	if err != nil {
		stop := t.Skipf
		if os.Getenv("COORDD_TEST_CLIENTS") == "required" {
			stop = t.Fatalf
		}
		stop("%v; install it with: bash .ci/programs %s", err, release)
	}
	return path
}
