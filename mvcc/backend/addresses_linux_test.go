//go:build linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A tool that reads or converts a small file needs few addresses.
func TestMapOfTools(t *testing.T) {
	path := newPath(t)
	for _, o := range []Options{{NoSync: true}, {ReadOnly: true}, {ReadOnly: true, Member: 1}} {
		b := must.Get(Open(path, o))(t)
		if b.mapped > 64<<20 || o.ReadOnly && b.mapped > 1<<20 {
			t.Errorf("read-only %v: the map has %d bytes", o.ReadOnly, b.mapped)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A member opens its file within a limit for the address space. If the file itself does not fit, the error names the
// limit. The test runs in a process of its own, because the limit would affect other tests.
func TestAddressLimit(t *testing.T) {
	const marker = "BACKEND_TEST_ADDRESS_LIMIT"
	if testenv.Race {
		t.Skip("the race detector does not work with a limit for the address space")
	}
	if os.Getenv(marker) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestAddressLimit$")
		cmd.Env = append(os.Environ(), marker+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	var used uint64
	must.Get(fmt.Sscan(string(must.Get(os.ReadFile("/proc/self/statm"))(t)), &used))(t)
	limit := used*uint64(os.Getpagesize()) + 2<<30
	if err := unix.Setrlimit(unix.RLIMIT_AS, &unix.Rlimit{Cur: limit, Max: limit}); err != nil {
		t.Fatal(err)
	}
	path := newPath(t)
	if err := must.Get(Open(path, Options{Member: 1, NoSync: true}))(t).Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, 4<<30); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, Options{ReadOnly: true}); err == nil || !strings.Contains(err.Error(), "ulimit -v") {
		t.Errorf("a file larger than the limit: %v", err)
	}
}
