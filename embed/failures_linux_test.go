package embed

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

func TestForeignDataFileIsAnError(t *testing.T) {
	dir := t.TempDir()
	snap := filepath.Join(dir, "member", "snap")
	must.OK(t, os.MkdirAll(snap, 0o700))
	must.OK(t, os.WriteFile(filepath.Join(snap, "db"), []byte(strings.Repeat("this is no data file\n", 1000)), 0o600))
	n, err := Start(testContext(t), NewTestConfig(dir))
	if err == nil {
		_ = n.Close()
		t.Fatal("the node has started")
	}
	if !strings.Contains(err.Error(), filepath.Join(dir, "member")) {
		t.Errorf("the error does not name the directory: %v", err)
	}
}

func TestCloseFreesThePort(t *testing.T) {
	dir, address := t.TempDir(), testport.Address(t)
	for range 3 {
		cfg := NewTestConfig(dir)
		cfg.ListenClientURLs = []string{"http://" + address}
		n := ready(t, start(t, cfg))
		must.Get(n.Client().Put(testContext(t), "k", "v"))(t)
		if got := n.ClientURLs()[0]; got != "http://"+address {
			t.Errorf("the node serves %s, want %s", got, address)
		}
		must.OK(t, n.Close())
	}
	must.OK(t, must.Get(net.Listen("tcp", address))(t).Close())
}

// If another file fills the disk, the node ends with an error that names the reason. When there is space, the program
// can start the member again, with all acknowledged writes.
func TestFullDiskIsAnError(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	const size = 80 << 20
	dir := testenv.SmallMount(t, size)
	cfg := NewTestConfig(filepath.Join(dir, "data"))
	ctx := testContext(t)
	n := must.Get(Start(ctx, cfg))(t)
	defer n.Close()
	ready(t, n)
	value := strings.Repeat("v", 1<<20)
	written := 0
	for ; ; written++ {
		if written == 2 {
			if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, size), 0o600); !IsDiskFull(err) {
				t.Fatalf("filling the disk: %v", err)
			}
		}
		if _, err := n.Client().Put(ctx, fmt.Sprint("k", written), value); err != nil {
			break
		}
	}
	select {
	case <-n.Done():
	case <-ctx.Done():
		t.Fatal("the node continues although the disk is full")
	}
	if err := n.Err(); !IsDiskFull(err) || !strings.Contains(err.Error(), "no space left on device") {
		t.Fatalf("the node has ended with the error %v", err)
	}

	must.OK(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=400m"))
	must.OK(t, AwaitSpace(ctx, cfg, n.Err()))
	again := start(t, cfg)
	for i := range written {
		if r := must.Get(again.Client().Get(ctx, fmt.Sprint("k", i)))(t); len(r.Kvs) != 1 {
			t.Errorf("write %d of %d was lost", i, written)
		}
	}
}
