package faults

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// runSync runs a program that calls fsync for a file once.
func runSync(t *testing.T, d *Disk, name string, options ...string) (output string, took time.Duration, err error) {
	t.Helper()
	path, err := exec.LookPath("sync")
	if err != nil {
		t.Skip(err)
	}
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, append(options, file)...)
	cmd.Env = os.Environ()
	started, err := d.Launch(cmd)
	if err != nil {
		t.Fatal(err)
	}
	out := &strings.Builder{}
	cmd.Stdout, cmd.Stderr = out, out
	begin := time.Now()
	err = cmd.Start()
	started()
	if err != nil {
		t.Fatal(err)
	}
	err = cmd.Wait()
	d.Wait()
	return out.String(), time.Since(begin), err
}

// TestDisk checks that fsync and fdatasync are counted, delayed and failed.
func TestDisk(t *testing.T) {
	if err := CanSlow(); err != nil {
		t.Skipf("the kernel does not permit system call filters: %v", err)
	}
	for _, options := range [][]string{nil, {"-d"}} {
		d := &Disk{}
		if out, _, err := runSync(t, d, "f", options...); err != nil || d.Fsyncs("f") != 1 {
			t.Errorf("%v: %v after %d fsyncs: %s", options, err, d.Fsyncs("f"), out)
		}
		d.Slow(300 * time.Millisecond)
		if out, took, err := runSync(t, d, "f", options...); err != nil || took < 300*time.Millisecond {
			t.Errorf("%v: %v after %v: %s", options, err, took, out)
		}
		d.Slow(0)
		d.FailNext()
		files := []string{"other", "1.wal.tmp", "db"}
		for _, name := range files {
			if out, _, err := runSync(t, d, name, options...); err == nil || !strings.Contains(out, "Input/output error") {
				t.Errorf("%v: the error of a failed fsync of %s is %v: %s", options, name, err, out)
			}
		}
		if out, _, err := runSync(t, d, "db", options...); err != nil {
			t.Errorf("%v: a second fsync of the data file failed: %v: %s", options, err, out)
		}
		if got := d.failedFiles(); !d.Heal() || !slices.Equal(got, files) {
			t.Errorf("Heal reports failed fsyncs of %q, want %q", got, files)
		}
		d.FailNext()
		if got := d.failedFiles(); d.Heal() || got != nil {
			t.Errorf("Heal reports failed fsyncs of %q before there was one", got)
		}
		if out, _, err := runSync(t, d, "f", options...); err != nil {
			t.Errorf("%v: an fsync after Heal failed: %v: %s", options, err, out)
		}
	}
}

// TestMembersLogPassesTheDisk checks that writes of a member depend on its Disk. A slow disk delays
// each write, and a failed fsync ends the member.
func TestMembersLogPassesTheDisk(t *testing.T) {
	if err := CanSlow(); err != nil {
		t.Skipf("the kernel does not permit system call filters: %v", err)
	}
	d := &Disk{}
	// With this interval, only the WAL calls fsync.
	c := cluster.PrepareWith(t, 1, func(m *cluster.Member) { m.Launch = d.Launch }, "--backend-batch-interval=1h")
	c.Start(t)
	client := c.Etcd(t)
	put := func() (took time.Duration, err error) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		begin := time.Now()
		_, err = client.Put(ctx, "k", "v")
		return time.Since(begin), err
	}
	const slow = 300 * time.Millisecond
	d.Slow(slow)
	for range 3 {
		if took, err := put(); err != nil || took < slow {
			t.Errorf("a write took %[2]v with a delay of %[1]v for each fsync: %[3]v", slow, took, err)
		}
	}
	d.Slow(0)
	d.FailNext()
	if _, err := put(); err == nil {
		t.Error("a write with a failed fsync was acknowledged")
	}
	if _, err := c.Members[0].Wait(10 * time.Second); err != nil {
		t.Error(err)
	}
	if failed := d.failedFiles(); !slices.ContainsFunc(failed, vital) {
		t.Errorf("the WAL is not recognized among the failed files %q", failed)
	}
	if log := c.Members[0].Log(); strings.Count(cluster.Tail(log, 1), "input/output error") != 1 {
		t.Errorf("the last line must contain the reason exactly once: %s", cluster.Tail(log, 5))
	}
}

func TestSmallDisk(t *testing.T) {
	m := &cluster.Member{}
	d := NewSmallDisk(t, m)
	if d == nil {
		t.Skip("no disk that can be full; the reason is in the log")
	}
	file := m.Dir + ".file"
	write := func() error { return os.WriteFile(file, make([]byte, 200_000), 0o600) }
	if err := write(); err != nil {
		t.Fatal(err)
	}
	if err := d.Fill(); err != nil {
		t.Fatal(err)
	}
	file += "2"
	if err := write(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the error of a write to a full disk is %v", err)
	}
	if err := d.Empty(); err != nil {
		t.Fatal(err)
	}
	if err := write(); err != nil {
		t.Error(err)
	}
}

// TestFullDisk checks that a member on a full disk stays in its process, and serves again after the fault.
func TestFullDisk(t *testing.T) {
	s := NewSite(t, 1, 0)
	if s.Small == nil {
		t.Skip("no disk that can be full; the reason is in the log")
	}
	client, m := s.Cluster.Etcd(t), s.Cluster.Members[0]
	put := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := client.Put(ctx, "k", strings.Repeat("v", 100_000))
		return err
	}
	undo, err := s.inject(Fault{Kind: FullDisk}, s.Cluster.Members)
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(cluster.StartLimit); !m.WaitsForSpace(); {
		if err := put(); time.Now().After(end) {
			t.Fatalf("the member still serves, or has ended: %v", err)
		}
	}
	if err := undo(); err != nil {
		t.Fatal(err)
	}
	if m.WaitsForSpace() {
		t.Error("the fault has ended, but the member does not serve")
	}
	for end := time.Now().Add(cluster.StartLimit); ; { // the client may need some time to connect again
		if err := put(); err == nil {
			break
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
