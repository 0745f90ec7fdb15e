package integration

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// startLimit is the longest time that a start may take until it fails.
const startLimit = 30 * time.Second

// checkStartFails runs a program that must end by itself with code 1. The last line on stderr must
// contain all the texts. The program runs twice: with its log, and without, when this line must be
// the only one.
func checkStartFails(t *testing.T, args []string, texts ...string) {
	t.Helper()
	quiet := cluster.Run(t, startLimit, append(slices.Clone(args), "--log-level", "fatal")...)
	checkRefusal(t, quiet.Code, quiet.Stderr, texts...)
	if strings.Count(quiet.Stderr, "\n") != 1 || quiet.Stdout != "" {
		t.Errorf("%q prints more than one line:\n%s%s", args, quiet.Stdout, quiet.Stderr)
	}
	loud := cluster.Run(t, startLimit, args...)
	checkRefusal(t, loud.Code, loud.Stderr, texts...)
}

// checkRefusal checks the exit code and the last line.
func checkRefusal(t *testing.T, code int, output string, texts ...string) {
	t.Helper()
	if err := cluster.Crash(output); err != nil {
		t.Error(err)
	}
	lines := strings.Split(strings.TrimSuffix(output, "\n"), "\n")
	last := lines[len(lines)-1]
	if code != 1 || !strings.HasPrefix(last, "coordd: ") {
		t.Errorf("exit code %d, last line: %s", code, last)
	}
	for _, text := range texts {
		if !strings.Contains(last, text) {
			t.Errorf("the last line lacks %q: %s", text, last)
		}
	}
}

// withFlag returns the arguments with another value of a flag.
func withFlag(args []string, flag, value string) []string {
	args = slices.Clone(args)
	args[slices.Index(args, flag)+1] = value
	return args
}

func TestSecondProcess(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "m")
	m.Restart(t)
	must.Get(memberClient(t, m).Put(limited(t), "k", "v"))(t)
	other := cluster.NewMember(t, "m")
	other.Dir = m.Dir
	must.OK(t, other.Start())
	cluster.Eventually(t, startLimit, func() error {
		if !strings.Contains(other.Log(), "waiting for the data directory") {
			return errors.New("the second process does not say that it waits")
		}
		return nil
	})
	awaitHealth(t, other, "in use by another process")
	other.Signal(syscall.SIGTERM)
	must.Get(other.Wait(startLimit))(t)
	if got := must.Get(memberClient(t, m).Get(limited(t), "k"))(t); len(got.Kvs) != 1 {
		t.Error("the first process lost a key")
	}
	m.Kill()
	m.Restart(t) // the second process must not have changed any files
	if got := must.Get(memberClient(t, m).Get(limited(t), "k"))(t); len(got.Kvs) != 1 {
		t.Error("a key was lost")
	}
}

func TestTakenPort(t *testing.T) {
	t.Parallel()
	taken := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer taken.Close()
	url := "http://" + taken.Addr().String()
	m := cluster.NewMember(t, "m")
	checkStartFails(t, withFlag(m.Args(), "--listen-client-urls", url), taken.Addr().String(), "address already in use")
	checkStartFails(t, withFlag(m.Args(), "--listen-peer-urls", url), taken.Addr().String(), "address already in use")
	m.Restart(t) // the member can start with its own ports and the same directory
}

func TestBadDataDir(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "m")
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	checkStartFails(t, withFlag(m.Args(), "--data-dir", file), file, "--data-dir")
	checkStartFails(t, withFlag(m.Args(), "--data-dir", filepath.Join(file, "below")), file, "--data-dir")
}

// TestDamagedFiles damages one file at a time. The start must fail with an error that names the
// directory, and must not change the other files. Only a file pair is repaired, from the other one.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "m")
	m.Restart(t)
	must.Get(memberClient(t, m).Put(limited(t), "k", "v"))(t)
	m.Stop()
	var files []string
	if err := filepath.WalkDir(m.Dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && d.Name() != "LOCK" && d.Name() != "db.index" { // which is only a cache
			files = append(files, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if len(files) < 2 {
		t.Fatalf("the files are %v", files)
	}
	for _, file := range files {
		good := must.Get(os.ReadFile(file))(t)
		if len(good) == 0 {
			continue
		}
		for name, bad := range map[string][]byte{"garbage": []byte(strings.Repeat("garbage!", 2000)), "empty": {}} {
			if err := os.WriteFile(file, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if filepath.Base(file) == "pair" {
				m.Restart(t)
				m.Stop()
				if now := must.Get(os.ReadFile(file))(t); string(now) != string(good) {
					t.Fatalf("after %s, %s contains %q", name, file, now)
				}
				continue
			}
			got := cluster.Run(t, startLimit, append(m.Args(), "--log-level", "fatal")...)
			checkRefusal(t, got.Code, got.Stderr, filepath.Dir(file))
			if t.Failed() {
				t.Fatalf("with %s in %s", name, file)
			}
		}
		if err := os.WriteFile(file, good, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m.Restart(t)
	if got := must.Get(memberClient(t, m).Get(limited(t), "k"))(t); len(got.Kvs) != 1 {
		t.Error("a key was lost")
	}
}

// TestDataOfAnotherCluster starts a member with the data of another cluster. Neither cluster must
// be harmed.
func TestDataOfAnotherCluster(t *testing.T) {
	t.Parallel()
	a, b := cluster.New(t, 3, append([]string{"--initial-cluster-token", "a"}, shortTimeouts...)...), cluster.New(t, 3, append([]string{"--initial-cluster-token", "b"}, shortTimeouts...)...)
	must.Get(a.Etcd(t).Put(limited(t), "k", "a"))(t)
	put := must.Get(b.Etcd(t).Put(limited(t), "k", "b"))(t)
	ids := []string{fmt.Sprintf("%x", must.Get(a.Etcd(t).Get(limited(t), "k"))(t).Header.ClusterId), fmt.Sprintf("%x", put.Header.ClusterId)}
	for _, m := range a.Members {
		m.Stop()
	}
	mixed := b.Members[2]
	mixed.Stop()
	own := mixed.Dir
	mixed.Dir = a.Members[2].Dir
	if err := mixed.Start(); err != nil {
		t.Fatal(err)
	}
	// The member may end, or continue and log the problem. It must not serve.
	cluster.Eventually(t, startLimit, func() error {
		log := mixed.Log()
		switch {
		case !mixed.Running():
			code, err := mixed.Wait(startLimit)
			checkRefusal(t, code, log, mixed.Dir, "cluster")
			return err
		case strings.Contains(log, "of cluster "+ids[0]) && strings.Contains(log, "of cluster "+ids[1]):
			return nil
		default:
			return errors.New("the log does not report the different clusters")
		}
	})
	if strings.Contains(mixed.Log(), "ready to serve client requests") {
		t.Error("a member serves with the data of another cluster")
	}
	mixed.Kill()
	if got := must.Get(b.Etcd(t, 0, 1).Get(limited(t), "k"))(t); string(got.Kvs[0].Value) != "b" {
		t.Errorf("the cluster contains %v", got.Kvs)
	}
	mixed.Dir = own
	mixed.Restart(t)
	b.SameHash(t, 20*time.Second)
	a.Start(t)
	if got := must.Get(a.Etcd(t).Get(limited(t), "k"))(t); string(got.Kvs[0].Value) != "a" {
		t.Errorf("the other cluster contains %v", got.Kvs)
	}
	a.SameHash(t, 20*time.Second)
}
