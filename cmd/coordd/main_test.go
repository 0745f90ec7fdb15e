package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	osexec "os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/syserr"
	"github.com/coordd/coordd/pkg/vfs"
)

// asProgram is a variable of the environment that has the test binary be coordd.
const asProgram = "COORDD_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	isMember := len(os.Args) > 2 && os.Args[1] == "cluster" && os.Args[2] == "member"
	if os.Getenv(asProgram) != "" || isMember {
		main()
	}
	os.Unsetenv("GOGC") // make sets it for this process, but the programs that it starts must tune their collector
	goleak.VerifyTestMain(m)
}

// output takes what a program writes, and tells when a text has come.
type output struct {
	mu   sync.Mutex
	buf  bytes.Buffer
	more chan struct{}
}

func newOutput() *output { return &output{more: make(chan struct{}, 1)} }

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case o.more <- struct{}{}:
	default:
	}
	return o.buf.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// wait waits until text has been written n times, or done is closed.
func (o *output) wait(t *testing.T, text string, n int, done <-chan int) {
	t.Helper()
	limit := time.After(time.Minute)
	for strings.Count(o.String(), text) < n {
		select {
		case <-o.more:
		case code := <-done:
			t.Fatalf("ended with %d before %q:\n%s", code, text, o)
		case <-limit:
			t.Fatalf("no %q in:\n%s", text, o)
		}
	}
}

// exec runs the program until it ends.
func exec(t *testing.T, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out, errs bytes.Buffer
	code = run(ctx, append([]string{"coordd"}, args...), env, &out, &errs)
	return code, out.String(), errs.String()
}

// background runs the program until stop is called, which gives the exit code.
func background(t *testing.T, args ...string) (out *output, done chan int, stop func() int) {
	return backgroundWith(false, args)
}

// backgroundWith is like background. With notices, the command reports long waits, as it does on a terminal.
func backgroundWith(notices bool, args []string) (out *output, done chan int, stop func() int) {
	ctx, cancel := context.WithCancelCause(context.Background())
	out, done = newOutput(), make(chan int, 1)
	if notices {
		ctx = cli.WithNotices(ctx, out, true)
	}
	go func() { done <- run(ctx, append([]string{"coordd"}, args...), nil, out, out) }()
	stop = sync.OnceValue(func() int {
		cancel(&signalError{signal: syscall.SIGTERM})
		return <-done
	})
	return out, done, stop
}

func serverFlags(t *testing.T) (args []string, url string) {
	base := testport.Reserve(t, 2)
	url = fmt.Sprintf("http://127.0.0.1:%d", base)
	peer := fmt.Sprintf("http://127.0.0.1:%d", base+1)
	return []string{
		"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer, "--unsafe-no-fsync",
		"--data-dir", filepath.Join(t.TempDir(), "data"), "--heartbeat-interval", "10", "--election-timeout", "100",
	}, url
}

func TestVersion(t *testing.T) {
	code, out, _ := exec(t, nil, "--version")
	want := regexp.MustCompile(`^etcd Version: 3\.\d+\.\d+\nGit SHA: .*\(coordd Version: \d+\.\d+\.\d+\)\nGo Version: go.*\nGo OS/Arch: ` + runtime.GOOS + "/" + runtime.GOARCH + "\n$")
	if code != 0 || !want.MatchString(out) {
		t.Errorf("exit %d\n%s", code, out)
	}
	code, out, _ = exec(t, nil, "version")
	if code != 0 || !regexp.MustCompile(`^coordd Version: \d+\.\d+\.\d+\netcd Version: 3`).MatchString(out) || strings.Count(out, "\n") != 5 {
		t.Errorf("exit %d\n%s", code, out)
	}
}

func TestHelp(t *testing.T) {
	code, out, _ := exec(t, nil, "help")
	for _, want := range []string{"cluster", "sample-config", "get", "put", "watch", "version"} {
		if code != 0 || !strings.Contains(out, "  "+want) {
			t.Errorf("help: exit %d, no %s in\n%s", code, want, out)
		}
	}
	if code, out, _ := exec(t, nil, "sample-config"); code != 0 || !strings.Contains(out, "# name: 'default'") {
		t.Errorf("sample-config: exit %d\n%s", code, out)
	}
	if code, out, _ := exec(t, nil, "cluster", "--help"); code != 0 || !strings.Contains(out, "--base-port") {
		t.Errorf("cluster --help: exit %d\n%s", code, out)
	}
}

// Every failure is one line on stderr with the thing and the next step, and an exit code.
func TestFailures(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	takenURL := "http://" + taken.Addr().String()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	inFile := filepath.Join(file, "data")
	t.Chdir(t.TempDir())
	for _, x := range []struct {
		code  int
		texts []string
		args  []string
	}{
		{2, []string{"flag provided but not defined: -no-such-flag", "--help-all"}, []string{"--no-such-flag"}},
		{2, []string{"-prefix", "before its flags: coordd get"}, []string{"--prefix", "get", "x"}},
		{2, []string{"did you mean --endpoints?"}, []string{"--endpoint", "127.0.0.1:1", "get", "x"}},
		{2, []string{"did you mean --data-dir?"}, []string{"--datadir", "d"}},
		{1, []string{`"gett"`, "did you mean get?"}, []string{"--endpoints", "127.0.0.1:1", "gett", "k"}},
		{1, []string{`"positional" is not a valid flag`, "coordd help"}, []string{"positional"}},
		{1, []string{`"gett"`, "did you mean get?"}, []string{"gett", "k"}},
		{1, []string{`"connection" is not a valid flag`}, []string{"connection", "check"}},
		{1, []string{"coordd rebuild", "coordd rejoin"}, []string{"restore", "backup.db"}},
		{1, []string{"coordd rebuild", "coordd rejoin"}, []string{"recover", "--data-dir", "d"}},
		{1, []string{`"delete"`, "did you mean del?"}, []string{"delete", "k"}},
		{1, []string{"--advertise-client-urls is required"}, []string{"--listen-client-urls", "http://127.0.0.1:1"}},
		{1, []string{"address already in use", taken.Addr().String()}, []string{"--listen-peer-urls", "http://127.0.0.1:0", "--listen-client-urls", takenURL, "--advertise-client-urls", takenURL, "--log-level", "fatal"}},
		{1, []string{file, "--data-dir"}, []string{"--data-dir", inFile, "--listen-peer-urls", "http://127.0.0.1:0", "--listen-client-urls", "http://127.0.0.1:0", "--advertise-client-urls", "http://127.0.0.1:1", "--log-level", "fatal"}},
		{1, []string{"log file", "--log-outputs"}, []string{"--log-outputs", inFile}},
		{1, []string{"--size is 0"}, []string{"cluster", "--size", "0"}},
		{1, []string{"--base-port is 70000"}, []string{"cluster", "--base-port", "70000"}},
		{1, []string{file, "--data-dir"}, []string{"cluster", "--data-dir", file}},
	} {
		code, _, errs := exec(t, nil, x.args...)
		if code != x.code || strings.Count(errs, "\n") != 1 || !strings.HasPrefix(errs, "coordd: ") {
			t.Errorf("%q: exit %d, want %d\n%s", x.args, code, x.code, errs)
		}
		for _, text := range x.texts {
			if !strings.Contains(errs, text) {
				t.Errorf("%q: no %q in %s", x.args, text, errs)
			}
		}
	}
	if code, _, errs := exec(t, []string{"ETCD_NAME=a"}, "--name", "b"); code != 1 || !strings.Contains(errs, "conflicting environment variable ETCD_NAME") {
		t.Errorf("exit %d\n%s", code, errs)
	}
}

func TestOneLine(t *testing.T) {
	full := fmt.Errorf("write f: %w", syscall.ENOSPC)
	for _, x := range []struct {
		err  error
		want string
	}{
		{errors.Join(errors.New("a"), errors.New("b")), "a; b"},
		{full, "write f: no space left on device; make room on the disk, then start again"},
		{vfs.CheckFree(func(string) (int64, error) { return 0, nil }, "d", 1<<20),
			"no space left on device: the disk with d has 0 MB free, but 1 MB are needed: make room on the disk"},
		{fmt.Errorf("%w; make room", syserr.AdviseFullDisk(full)), "write f: no space left on device; make room"},
	} {
		if got := oneLine(x.err); got != x.want {
			t.Errorf("%q, want %q", got, x.want)
		}
	}
}

// Errors of the proxies name the sub-command start, under the name of the program.
func TestProxyWithoutStart(t *testing.T) {
	for _, program := range []string{"coordd", "etcd"} {
		for _, proxy := range []string{"gateway", "grpc-proxy"} {
			for _, arg := range []string{"--listen-addr=127.0.0.1:0", "strt"} {
				var errs bytes.Buffer
				code := run(t.Context(), []string{program, proxy, arg}, nil, io.Discard, &errs)
				if want := program + " " + proxy + " start"; code != 1 || !strings.Contains(errs.String(), want) {
					t.Errorf("%s %s %s: exit %d, want %q in\n%s", program, proxy, arg, code, want, &errs)
				}
			}
		}
	}
}

// Called etcd, it is a server only.
func TestCalledEtcd(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run(t.Context(), []string{"/usr/bin/etcd", "get", "k"}, nil, &out, &errs); code != 1 || !strings.Contains(errs.String(), `"get" is not a valid flag`) {
		t.Errorf("exit %d\n%s", code, &errs)
	}
	out.Reset()
	if code := run(t.Context(), []string{"/usr/bin/etcd", "--version"}, nil, &out, &errs); code != 0 || !strings.HasPrefix(out.String(), "etcd Version: 3.") {
		t.Errorf("exit %d\n%s", code, &out)
	}
}

func TestServe(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	c, err := client.New([]string{url})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	if code, got, errs := exec(t, nil, "get", "k", "--endpoints", url); code != 0 || got != "k\nv\n" {
		t.Errorf("get: exit %d\n%s%s", code, got, errs)
	}
	// A second server on the same directory says that it waits, and can be stopped.
	other, _ := serverFlags(t)
	for i, a := range other {
		if a == "--data-dir" {
			other[i+1] = args[i+1]
		}
	}
	secondOut, secondDone, stopSecond := background(t, other...)
	secondOut.wait(t, "waiting for the data directory", 1, secondDone)
	if code := stopSecond(); code != endedBySignal {
		t.Errorf("the second server: exit %d\n%s", code, secondOut)
	}
	if code := stop(); code != endedBySignal {
		t.Errorf("ended with %d", code)
	}
	for _, want := range []string{"Running: ", "published local member to cluster through raft", "received signal; shutting down", "NOT_SERVING"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in the log", want)
		}
	}
	// It comes back with its data.
	out, done, stop = background(t, args...)
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	if r, err := c.Get(t.Context(), "k"); err != nil || len(r.Kvs) != 1 {
		t.Errorf("%v %v", r, err)
	}
	stop()
}

func TestCluster(t *testing.T) {
	testenv.SkipLong(t)
	dir, base := filepath.Join(t.TempDir(), "data"), testport.Reserve(t, 22)
	args := []string{"cluster", "--data-dir", dir, "--base-port", fmt.Sprint(base)}
	out, done, stop := background(t, args...)
	out.wait(t, "Interrupt with ^C", 1, done)
	endpoints := fmt.Sprintf("127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", base, base+10, base+20)
	for _, want := range []string{"etcdctl --endpoints " + endpoints + " put greeting hello", " get greeting --endpoints " + endpoints, dir, fmt.Sprintf("m3  clients http://127.0.0.1:%d  peers http://127.0.0.1:%d", base+20, base+21)} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if code, got, errs := exec(t, nil, "put", "greeting", "hello", "--endpoints", endpoints); code != 0 || got != "OK\n" {
		t.Errorf("put: exit %d\n%s%s", code, got, errs)
	}
	if code := stop(); code != 0 {
		t.Errorf("ended with %d\n%s", code, out)
	}
	if code, _, errs := exec(t, nil, append(args, "--size", "5")...); code != 1 || !strings.Contains(errs, "holds a cluster of 3 members") {
		t.Errorf("another size: exit %d\n%s", code, errs)
	}
	out, done, stop = background(t, "cluster", "--data-dir", dir) // remembers its ports
	out.wait(t, "Interrupt with ^C", 1, done)
	if code, got, errs := exec(t, nil, "get", "greeting", "--endpoints", endpoints); code != 0 || got != "greeting\nhello\n" {
		t.Errorf("get: exit %d\n%s%s", code, got, errs)
	}
	// The ports are taken now.
	code, _, errs := exec(t, nil, "cluster", "--data-dir", dir+"2", "--base-port", fmt.Sprint(base))
	if code != 1 || !strings.Contains(errs, "address already in use") || !strings.Contains(errs, "--base-port") {
		t.Errorf("taken ports: exit %d\n%s", code, errs)
	}
	if code := stop(); code != 0 {
		t.Errorf("ended with %d\n%s", code, out)
	}
}

// The printed commands work when a shell runs them, also with TLS and in another directory.
func TestClusterWithTLS(t *testing.T) {
	testenv.SkipLong(t)
	t.Setenv("PATH", "") // so that no installed program is found
	dir := filepath.Join(t.TempDir(), "it's here")
	args := []string{"cluster", "--size", "1", "--tls", "--data-dir", dir, "--base-port", fmt.Sprint(testport.Reserve(t, 2))}
	for run := range 2 { // the second run uses the same certificate, also without --tls
		if run == 1 {
			args = slices.DeleteFunc(args, func(arg string) bool { return arg == "--tls" })
		}
		out, done, stop := background(t, args...)
		out.wait(t, "Interrupt with ^C", 1, done)
		if explained := strings.Contains(out.String(), "For a cluster without TLS, choose another --data-dir"); explained != (run == 1) {
			t.Errorf("run %d explains TLS: %v\n%s", run, explained, out)
		}
		var got strings.Builder
		for line := range strings.Lines(out.String()) {
			if !strings.HasPrefix(line, "  ") || strings.HasPrefix(line, "  m1 ") || strings.HasPrefix(line, "  etcdctl") {
				continue
			}
			cmd := osexec.CommandContext(t.Context(), "/bin/sh", "-c", line)
			cmd.Env, cmd.Dir = []string{asProgram + "=1"}, t.TempDir()
			text, err := cmd.CombinedOutput()
			if err != nil {
				t.Errorf("%s: %v\n%s", line, err, text)
			}
			got.Write(text)
		}
		if !strings.HasPrefix(got.String(), "OK\ngreeting\nhello\n┌──") {
			t.Errorf("the commands printed\n%s", &got)
		}
		if code := stop(); code != 0 {
			t.Errorf("ended with %d\n%s", code, out)
		}
	}
	if code, _, errs := exec(t, nil, append(args, "--tls=false")...); code != 1 || !strings.Contains(errs, "with TLS") {
		t.Errorf("without TLS: exit %d\n%s", code, errs)
	}
}

func TestGCPercent(t *testing.T) {
	for _, x := range []struct {
		live uint64
		want int
	}{{0, 1600}, {2 << 20, 900}, {8 << 20, 200}, {20 << 20, 100}, {64 << 20, 100}, {1 << 40, 100}} {
		if got := percentFor(gcLoad{live: x.live, perSecond: 1 << 30}); got != x.want {
			t.Errorf("%d bytes: %d %%, want %d", x.live, got, x.want)
		}
	}
}

// The tuner follows collections, keeps away when the environment decides, and ends.
func TestGCTuner(t *testing.T) {
	for _, env := range []string{"GOGC=100", "GOMEMLIMIT=1GiB"} {
		if tuner := tuneGC([]string{env}, t.TempDir()); !tuner.stopped {
			t.Errorf("%s is not heeded", env)
		}
	}
	tuner := tuneGC(nil, t.TempDir())
	tuner.mu.Lock()
	tuner.current = 0 // as if the heap had been another
	tuner.mu.Unlock()
	current := func() int {
		tuner.mu.Lock()
		defer tuner.mu.Unlock()
		return tuner.current
	}
	for limit := time.Now().Add(time.Minute); current() == 0; runtime.GC() {
		if time.Now().After(limit) {
			t.Fatal("collections are not noticed")
		}
	}
	tuner.stop()
	runtime.GC()
	tuner.stop()
}

// Under the names of etcd's tools, the program accepts flags before the command.
func TestNamesOfTools(t *testing.T) {
	for name, args := range map[string][]string{"etcdctl": {"snapshot", "status"}, "/usr/bin/etcdutl": {"hashkv"}} {
		var out, errOut bytes.Buffer
		args = append(append([]string{name, "-w", "json"}, args...), "missing.db")
		if code := run(t.Context(), args, nil, &out, &errOut); code != 6 || !strings.Contains(errOut.String(), "missing.db") {
			t.Errorf("%s: exit %d, %s", name, code, errOut.String())
		}
	}
}
