package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// mount mounts a file system of the given size in memory. It is unmounted at the end of the test.
func mount(t *testing.T, size string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := syscall.Mount("coordd-tests", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("cannot unmount %s: %v", dir, err)
		}
	})
	return dir
}

func remount(t *testing.T, dir string, flags uintptr, data string) {
	t.Helper()
	if err := syscall.Mount("coordd-tests", dir, "tmpfs", syscall.MS_REMOUNT|flags, data); err != nil {
		t.Skipf("cannot remount the file system: %v", err)
	}
}

// TestFullDisk fills a disk with another file, which takes the reserve, too. The member must refuse calls and name the reason in its health. When there is space
// again, it must continue by itself, with all acknowledged writes.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := mount(t, "100m")
	m := cluster.NewMember(t, "m")
	m.Dir = filepath.Join(dir, "data")
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	if err := m.WaitReady(cluster.StartLimit); err != nil {
		t.Fatalf("100 MB are not enough for a start: %v", err)
	}
	c := memberClient(t, m)
	value := strings.Repeat("v", 100_000)
	acked := 0
	for end := time.Now().Add(2 * cluster.StartLimit); ; {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		_, err := c.Put(ctx, fmt.Sprintf("full/%05d", acked), value)
		cancel()
		if err == nil {
			if acked++; acked == 20 {
				if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, 100<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
					t.Fatalf("filling the disk: %v", err)
				}
			}
		} else if strings.Contains(err.Error(), "is full: make room") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("after %d writes, the error does not name the full disk: %v", acked, err)
		}
	}
	awaitHealth(t, m, `"false"`, dir, "is full: make room")
	remount(t, dir, 0, "size=400m")
	awaitHealth(t, m, `"true"`)
	got := must.Get(memberClient(t, m).Get(limited(t), "full/", clientv3.WithPrefix(), clientv3.WithKeysOnly()))(t)
	// The last write may exist although it was not acknowledged.
	if len(got.Kvs) < acked || len(got.Kvs) > acked+1 || acked == 0 {
		t.Errorf("%d writes were acknowledged, but %d exist", acked, len(got.Kvs))
	}
	must.Get(memberClient(t, m).Put(limited(t), "after", "1"))(t)
	if err := m.Crashed(); err != nil {
		t.Error(err)
	}
}

// awaitHealth waits until the response of a member to /health contains all texts.
func awaitHealth(t *testing.T, m *cluster.Member, texts ...string) {
	t.Helper()
	for end := time.Now().Add(cluster.StartLimit); ; time.Sleep(50 * time.Millisecond) {
		health, err := healthOf(m)
		if err == nil && !slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(health, s) }) {
			return
		}
		if !m.Running() || time.Now().After(end) {
			t.Fatalf("the health is %q (%v), want %q: %s", health, err, texts, cluster.Tail(m.Log(), 5))
		}
	}
}

// healthOf returns the response of a member to /health.
func healthOf(m *cluster.Member) (string, error) {
	client := http.Client{Timeout: 5 * time.Second}
	resp, err := client.Get(m.ClientURL + "/health")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() // it was only read, so an error loses nothing
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// TestFullFromTheStart starts a member on a disk without space for its first files. It must report
// that, and start when there is space.
func TestFullFromTheStart(t *testing.T) {
	t.Parallel()
	for _, size := range []string{"12k", "32k", "200k"} {
		t.Run(size, func(t *testing.T) {
			dir := mount(t, size)
			m := cluster.NewMember(t, "m")
			m.Dir = filepath.Join(dir, "data")
			checkStartFails(t, m.Args(), dir, "no space left on device", "make room")
			remount(t, dir, 0, "size=200m")
			m.Restart(t)
		})
	}
}

func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	dir := mount(t, "64m")
	m := cluster.NewMember(t, "m")
	m.Dir = filepath.Join(dir, "data")
	remount(t, dir, syscall.MS_RDONLY, "")
	checkStartFails(t, m.Args(), dir, "read-only file system", "--data-dir")
	remount(t, dir, 0, "")
	m.Restart(t)
	must.Get(memberClient(t, m).Put(limited(t), "k", "v"))(t)
	m.Stop()
	remount(t, dir, syscall.MS_RDONLY, "")
	checkStartFails(t, m.Args(), dir, "read-only file system")
	remount(t, dir, 0, "")
	m.Restart(t)
	if got := must.Get(memberClient(t, m).Get(limited(t), "k"))(t); len(got.Kvs) != 1 {
		t.Error("a key was lost")
	}
}

// TestFileSizeLimit limits the size of files with ulimit -f. This must have the same effect as a
// full disk.
func TestFileSizeLimit(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "m")
	got := cluster.RunCommand(t, startLimit, "sh", append([]string{"-c", `ulimit -f 8; exec "$0" "$@"`, cluster.Program(t)}, append(m.Args(), "--log-level", "fatal")...)...)
	checkRefusal(t, got.Code, got.Stderr, m.Dir, "file too large")
	m.Restart(t) // no file was damaged
}
