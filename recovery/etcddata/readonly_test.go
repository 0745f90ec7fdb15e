//go:build linux

package etcddata

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The disk of a dead machine is mounted read-only, and has the only data that is left.
func TestReadOnlyMount(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	used := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "precious"))
	lock, err := used.Lock() // as a member that has run
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	copied := stopped(t, founding(t, "m2").Self, 1) // without the lock file
	for _, d := range []datadir.Dir{used, copied} {
		testenv.BindMount(t, d.Root, d.Root, true)
		if err := os.WriteFile(filepath.Join(d.Root, "x"), nil, 0o600); !errors.Is(err, syscall.EROFS) {
			t.Fatalf("the mount is not read-only: %v", err)
		}
	}
	path, r, err := export(t, used, copied)
	if err != nil {
		t.Fatal(err)
	}
	if r.From != used.Root || !strings.Contains(row(t, path), "precious") {
		t.Errorf("%+v", r)
	}
}
