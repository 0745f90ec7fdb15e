package commands

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// names are the names of etcd's programs for users.
var names = []string{"etcdctl", "etcdutl"}

// building serializes the builds of etcd's programs. A program cannot start while a second build writes its file.
var building sync.Mutex

// etcdPrograms returns a directory with etcdctl and etcdutl.
func etcdPrograms(t *testing.T) string {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	dir := t.TempDir()
	for _, name := range names {
		out, err := exec.Command("go", "tool", "-n", name).Output() // builds it if necessary
		if err != nil {
			t.Fatalf("cannot build %s: %v", name, err)
		}
		link(t, strings.TrimSpace(string(out)), filepath.Join(dir, name))
	}
	return dir
}

// coorddLinks returns a directory with links to coordd that have the names of etcd's programs.
func coorddLinks(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		link(t, cluster.Program(t), filepath.Join(dir, name))
	}
	return dir
}

func link(t *testing.T, to, path string) {
	t.Helper()
	if err := os.Symlink(to, path); err != nil {
		t.Fatal(err)
	}
}
