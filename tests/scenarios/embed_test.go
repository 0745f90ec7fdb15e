package scenarios

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
)

// startNode starts an embedded node that serves a URL, or none if url is empty.
func startNode(t *testing.T, dir, url string) (*embed.Node, error) {
	t.Helper()
	cfg := embed.NewTestConfig(dir)
	if url != "" {
		cfg.ListenClientURLs = []string{url}
	}
	return embed.Start(limited(t), cfg)
}

// TestEmbeddedFailuresAreErrors is about report 57. If there is a problem with its directory, an
// embedded node must return an error and must not end the program. A node can be closed before it
// is ready, and twice, and releases its port at once. TestMain checks that no goroutines remain.
func TestEmbeddedFailuresAreErrors(t *testing.T) {
	t.Parallel()
	t.Run("not a directory", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "file")
		write(t, file, "text")
		wantStartError(t, file, file)
	})
	t.Run("foreign files", func(t *testing.T) {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "member", "snap"), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, "member", "snap", "db"), strings.Repeat("this is no data file\n", 1000))
		wantStartError(t, dir, filepath.Join(dir, "member"))
	})
	t.Run("in use", func(t *testing.T) {
		dir := t.TempDir()
		n := must.Get(startNode(t, dir, ""))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := embed.Start(ctx, embed.NewTestConfig(dir)); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("the second start: %v", err)
		}
		closeNode(t, n)
		closeNode(t, must.Get(startNode(t, dir, ""))(t))
	})
	t.Run("not ready", func(t *testing.T) {
		cfg := embed.NewTestConfig(t.TempDir())
		cfg.Name, cfg.InitialCluster = "a", "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"
		cfg.AdvertisePeerURLs = []string{"http://127.0.0.1:1"}
		n := must.Get(embed.Start(limited(t), cfg))(t)
		select {
		case <-n.Ready():
			t.Error("ready without the other members")
		default:
		}
		closeNode(t, n)
		closeNode(t, n)
	})
	t.Run("the same port again", func(t *testing.T) {
		dir, url := t.TempDir(), "http://"+testport.Address(t)
		for range 3 {
			n := must.Get(startNode(t, dir, url))(t)
			if err := n.WaitReady(limited(t)); err != nil {
				t.Fatal(err)
			}
			must.Get(n.Client().Put(limited(t), "k", "v"))(t)
			if n.ClientURLs()[0] != url {
				t.Errorf("the node serves %v, want %s", n.ClientURLs(), url)
			}
			closeNode(t, n)
		}
		must.Get(net.Listen("tcp", strings.TrimPrefix(url, "http://")))(t).Close()
	})
	t.Run("full disk", embeddedOnFullDisk)
}

// embeddedOnFullDisk writes while another file fills the disk. The node must end with an error that describes
// the reason. When there is space, the program can start the member again, with everything that was acknowledged.
func embeddedOnFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("coordd-tests", dir, "tmpfs", 0, "size=80m"); err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	cfg := embed.NewTestConfig(filepath.Join(dir, "data"))
	n := must.Get(embed.Start(limited(t), cfg))(t)
	defer n.Close()
	if err := n.WaitReady(limited(t)); err != nil {
		t.Fatal(err)
	}
	ctx, value := limited(t), strings.Repeat("v", 1<<20)
	written := 0
	for ; ; written++ {
		if written == 2 {
			if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, 80<<20), 0o600); !embed.IsDiskFull(err) {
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
	if err := n.Err(); !embed.IsDiskFull(err) || !strings.Contains(err.Error(), "no space left on device") {
		t.Fatalf("the node ended with the error %v", err)
	}
	if err := syscall.Mount("coordd-tests", dir, "tmpfs", syscall.MS_REMOUNT, "size=400m"); err != nil {
		t.Fatal(err)
	}
	if err := embed.AwaitSpace(ctx, cfg, n.Err()); err != nil {
		t.Fatal(err)
	}
	n = must.Get(embed.Start(ctx, cfg))(t)
	defer n.Close()
	for i := range written {
		if r := must.Get(n.Client().Get(ctx, fmt.Sprint("k", i)))(t); len(r.Kvs) != 1 {
			t.Errorf("write %d of %d was lost", i, written)
		}
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// closeNode closes a node and fails the test if there is an error.
func closeNode(t *testing.T, n *embed.Node) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Errorf("cannot close the node: %v", err)
	}
}

// wantStartError fails the test unless the start fails with an error that contains name.
func wantStartError(t *testing.T, dir, name string) {
	t.Helper()
	n, err := startNode(t, dir, "")
	if err == nil {
		_ = n.Close()
		t.Fatal("the node started")
	}
	if !strings.Contains(err.Error(), name) {
		t.Errorf("the error does not contain %s: %v", name, err)
	}
}
