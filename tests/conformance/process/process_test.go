// Package process tests the server as a program: flags,
// environment, configuration file, logs, signals and its data directory.
package process

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMain(m *testing.M) { target.Main(m) }

func ctx(t testing.TB) context.Context { return target.Ctx(t, 10*time.Second) }

func put(t testing.TB, m *target.Member, key string) {
	t.Helper()
	_, err := m.API().Put(ctx(t), &pb.PutRequest{Key: []byte(key), Value: []byte("v")})
	target.Must(t, err)
}

func count(t testing.TB, m *target.Member) int64 {
	t.Helper()
	r, err := m.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), CountOnly: true})
	target.Must(t, err)
	return r.Count
}

// urls returns flags for a member of its own on free ports.
func urls(t testing.TB) []string {
	t.Helper()
	c, p := target.URL(t), target.URL(t)
	return []string{
		"--listen-client-urls", c, "--advertise-client-urls", c, "--listen-peer-urls", p,
		"--initial-advertise-peer-urls", p, "--initial-cluster", "default=" + p,
	}
}

// --version prints four lines, of which tools parse the first, and exits 0.
func TestVersionFlag(t *testing.T) {
	code, out := target.Exec(t, 10*time.Second, nil, "--version")
	l := strings.Split(strings.TrimSpace(out), "\n")
	if code != 0 || len(l) != 4 || !regexp.MustCompile(`^etcd Version: 3\.\d+\.\d+`).MatchString(l[0]) ||
		!strings.HasPrefix(l[1], "Git SHA: ") || !strings.HasPrefix(l[2], "Go Version: ") || !strings.HasPrefix(l[3], "Go OS/Arch: ") {
		t.Errorf("exit %d\n%s", code, out)
	}
}

// etcd --help lists the flags and exits 0.
func TestHelpFlag(t *testing.T) {
	for _, f := range []string{"--help", "-h"} {
		code, out := target.ExecProgram(t, 10*time.Second, target.Program(t, "etcd"), nil, f)
		for _, want := range []string{"--name", "--data-dir", "--listen-client-urls", "--initial-cluster", "--quota-backend-bytes", "--auto-compaction-mode"} {
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s: exit %d, no %s", f, code, want)
			}
		}
	}
}

// A wrong flag ends the program with an exit code that is not 0 and a message that names the fault.
func TestBadFlags(t *testing.T) {
	c := "http://127.0.0.1:1"
	for _, x := range []struct {
		code int
		text string
		args []string
	}{
		{2, "flag provided but not defined: -no-such-flag", []string{"--no-such-flag"}},
		{1, `is not a valid flag`, []string{"positional"}},
		{1, "--advertise-client-urls is required when --listen-client-urls is set explicitly", []string{"--listen-client-urls", c}},
		{1, "expected IP in URL for binding (http://example.com:1)", []string{"--listen-client-urls", "http://example.com:1", "--advertise-client-urls", c}},
		{2, "for flag -listen-client-urls", []string{"--listen-client-urls", "127.0.0.1:1", "--advertise-client-urls", c}},
		{1, "should be at least as 5 times as --heartbeat-interval[500ms]", []string{"--heartbeat-interval", "500", "--election-timeout", "1000"}},
		{1, "--election-timeout[60000ms] is too long", []string{"--election-timeout", "60000"}},
		{1, "unknown auto-compaction-mode", []string{"--auto-compaction-mode", "sometimes"}},
		{1, "CompactionRetention", []string{"--auto-compaction-retention", "nonsense"}},
		{2, "unrecognized feature gate: Nothing", []string{"--feature-gates", "Nothing=true"}},
		{1, "auth: invalid auth options", []string{"--auth-token", "foo"}},
		{1, "auth: invalid auth", []string{"--auth-token", "jwt"}},
		{2, "for flag -quota-backend-bytes", []string{"--quota-backend-bytes", "lots"}},
		{2, "for flag -initial-cluster-state", []string{"--initial-cluster-state", "old"}},
		{1, "unknown logger option", []string{"--logger", "glog"}},
		{1, "unknown log format: xml", []string{"--log-format", "xml"}},
		{1, "unexpected TLS version", []string{"--tls-min-version", "TLS1.9"}},
		{1, `unexpected TLS cipher suite`, []string{"--cipher-suites", "NONE"}},
		{1, "must be provided for client url", []string{"--listen-client-urls", "https://127.0.0.1:1", "--advertise-client-urls", "https://127.0.0.1:1"}},
		{1, "--compact-hash-check-time must be >0", []string{"--compact-hash-check-time", "0"}},
		{1, "multiple discovery or bootstrap flags are set", []string{"--discovery-srv", "x", "--initial-cluster", "default=" + c}},
		{1, "no such file or directory", []string{"--config-file", "/no/such/file"}},
	} {
		code, out := target.Exec(t, 10*time.Second, nil, x.args...)
		if code != x.code || !strings.Contains(out, x.text) && !strings.Contains(out, strings.ReplaceAll(x.text, `"`, `\"`)) {
			t.Errorf("%q: exit %d, want %d with %q\n%s", x.args, code, x.code, x.text, out[:min(len(out), 1500)])
		}
	}
}

// A member that is not in its own --initial-cluster, or under another URL, does not start.
func TestNotInInitialCluster(t *testing.T) {
	f := urls(t)
	f[len(f)-1] = "other=http://127.0.0.1:1"
	code, out := target.Exec(t, 10*time.Second, nil, f...)
	if code != 1 || !strings.Contains(out, "couldn't find local name") {
		t.Errorf("another name: exit %d\n%s", code, out)
	}
	f = urls(t)
	f[len(f)-1] = "default=http://127.0.0.1:1"
	code, out = target.Exec(t, 15*time.Second, nil, f...)
	if code != 1 || !strings.Contains(out, "--initial-cluster") || !strings.Contains(out, "--initial-advertise-peer-urls") {
		t.Errorf("another URL: exit %d\n%s", code, out)
	}
}

// Old flags that manifests still carry are accepted and ignored.
func TestIgnoredFlags(t *testing.T) {
	m := target.Single(t, "--max-snapshots", "5", "--v2-deprecation", "write-only", "--cluster-active-size=3")
	put(t, m, "k")
}

// A port in use ends the program with an error that names it, for the client port and the peer
// port.
func TestOccupiedPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	target.Must(t, err)
	defer l.Close()
	taken := "http://" + l.Addr().String()
	for i, name := range []string{"client", "peer"} {
		f := urls(t)
		if i == 0 {
			f[1], f[3] = taken, taken
		} else {
			f[5], f[7], f[9] = taken, taken, "default="+taken
		}
		code, out := target.Exec(t, 10*time.Second, nil, f...)
		if code != 1 || !strings.Contains(out, "address already in use") || !strings.Contains(out, l.Addr().String()) {
			t.Errorf("%s port: exit %d\n%s", name, code, out)
		}
	}
}

// second returns another process for the data directory of a running member.
func second(t testing.TB, m *target.Member) *target.Member {
	t.Helper()
	x := target.Prepare(t)
	x.SetFlag("--data-dir", m.Dir)
	return x
}

// A second process on a data directory in use never serves, and the first is not disturbed.
func TestDataDirInUse(t *testing.T) {
	m := target.Single(t)
	put(t, m, "k")
	x := second(t, m)
	x.Start()
	c, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if _, err := x.Client().Get(c, "k"); err == nil {
		t.Error("two processes serve one data directory")
	}
	put(t, m, "k2")
	x.Kill()
	m.Reboot()
	if n := count(t, m); n != 2 {
		t.Errorf("%d keys", n)
	}
}

// SIGTERM and SIGINT end the program in an orderly way: with exit code 0 or by that signal, and
// nothing is lost.
func TestSignalsEndCleanly(t *testing.T) {
	m := target.Single(t)
	for i, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		put(t, m, fmt.Sprint("k", i))
		start := time.Now()
		m.Signal(sig)
		err := m.WaitExit(10 * time.Second)
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			if ws, ok := exit.Sys().(syscall.WaitStatus); !ok || !ws.Signaled() || ws.Signal() != sig {
				t.Errorf("%v: %v", sig, err)
			}
		}
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("%v took %v", sig, d)
		}
		m.Kill()
		m.Start()
		m.WaitReady()
		if n := count(t, m); n != int64(i+1) {
			t.Errorf("%d keys after %v", n, sig)
		}
	}
}

// Open watches do not hold up the end of the program, and their clients get an error.
func TestStopWithOpenWatch(t *testing.T) {
	m := target.Single(t)
	w, err := m.API().Watch(target.Ctx(t, 20*time.Second))
	target.Must(t, err)
	target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = w.Recv()
	target.Must(t, err)
	start := time.Now()
	m.Stop()
	if d := time.Since(start); d > 10*time.Second {
		t.Errorf("stopped after %v", d)
	}
	if _, err := w.Recv(); err == nil {
		t.Error("the watch got an answer after the end")
	}
}

// A restarted member keeps data, revision, IDs and membership, and ignores bootstrap flags that
// have changed.
func TestRestartKeepsEverything(t *testing.T) {
	m := target.Single(t)
	for i := range 10 {
		put(t, m, fmt.Sprint("k", i))
	}
	before, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{})
	target.Must(t, err)
	m.SetFlag("--initial-cluster-token", "changed")
	m.SetFlag("--initial-cluster-state", "existing")
	m.Reboot()
	r, err := m.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	target.Must(t, err)
	if r.Count != 10 || r.Header.Revision != 11 || r.Header.ClusterId != before.Header.ClusterId || r.Header.MemberId != before.Header.MemberId {
		t.Errorf("%v, before %v", r.Header, before.Header)
	}
	if r.Header.RaftTerm <= before.Header.RaftTerm {
		t.Errorf("term %d after %d", r.Header.RaftTerm, before.Header.RaftTerm)
	}
}

// A restart may give the member other client addresses, which the list then shows.
func TestRestartWithOtherClientURL(t *testing.T) {
	m := target.Single(t)
	put(t, m, "k")
	m.Kill()
	m.ClientURL = target.URL(t)
	m.SetFlag("--listen-client-urls", m.ClientURL)
	m.SetFlag("--advertise-client-urls", m.ClientURL)
	m.Start()
	m.WaitReady()
	target.Until(t, 10*time.Second, "the list shows the new address", func() bool {
		r, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{})
		return err == nil && len(r.Members) == 1 && slices.Equal(r.Members[0].ClientURLs, []string{m.ClientURL})
	})
	if n := count(t, m); n != 1 {
		t.Errorf("%d keys", n)
	}
}

// A configuration file sets everything, nested TLS and durations in nanoseconds included, and takes
// precedence over flags.
func TestConfigFile(t *testing.T) {
	m := target.Prepare(t)
	f := filepath.Join(t.TempDir(), "conf.yaml")
	target.Must(t, os.WriteFile(f, fmt.Appendf(nil, `
name: fromfile
data-dir: %s
listen-client-urls: %s
advertise-client-urls: %s
listen-peer-urls: %s
initial-advertise-peer-urls: %s
initial-cluster: fromfile=%s
initial-cluster-state: new
initial-cluster-token: file
max-txn-ops: 3
quota-backend-bytes: 123456789
auto-compaction-mode: revision
auto-compaction-retention: "1000"
warning-apply-duration: 100000000
log-outputs: [stderr]
log-level: warn
client-transport-security:
  client-cert-auth: false
`, m.Dir, m.ClientURL, m.ClientURL, m.PeerURL, m.PeerURL, m.PeerURL), 0o600))
	m.Args = []string{"--config-file", f, "--max-txn-ops", "100", "--name", "fromflag"}
	m.Start()
	m.WaitReady()
	r, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{})
	if err != nil || r.Members[0].Name != "fromfile" {
		t.Errorf("%v %v", r, err)
	}
	st, err := m.API().Status(ctx(t), &pb.StatusRequest{})
	if err != nil || st.DbSizeQuota != 123456789 {
		t.Errorf("%v %v", st, err)
	}
	_, err = m.API().Txn(ctx(t), target.Then(target.OpPut("1", ""), target.OpPut("2", ""), target.OpPut("3", ""), target.OpPut("4", "")))
	if err == nil {
		t.Error("the flag beat the file")
	}
	if _, err := os.Stat(filepath.Join(m.Dir, "member")); err != nil {
		t.Error(err)
	}
}

// A file that is not a configuration ends the program with an error.
func TestBadConfigFile(t *testing.T) {
	f := filepath.Join(t.TempDir(), "conf.yaml")
	for _, text := range []string{"name: [", "max-txn-ops: many\n", "listen-client-urls: 17\n"} {
		target.Must(t, os.WriteFile(f, []byte(text), 0o600))
		if code, out := target.Exec(t, 10*time.Second, nil, "--config-file", f); code <= 0 || out == "" {
			t.Errorf("%q: exit %d\n%s", text, code, out)
		}
	}
}

// Each flag can be given in the environment instead; unknown variables are only warned about.
func TestEnvironment(t *testing.T) {
	m := target.Prepare(t)
	for i := 0; i+1 < len(m.Args); i += 2 {
		m.Env = append(m.Env, "ETCD_"+strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(m.Args[i], "--"), "-", "_"))+"="+m.Args[i+1])
	}
	m.Env = append(m.Env, "ETCD_MAX_TXN_OPS=2", "ETCD_NO_SUCH_THING=x")
	m.Args = nil
	m.Start()
	m.WaitReady()
	r, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{})
	if err != nil || r.Members[0].Name != m.Name {
		t.Errorf("%v %v", r, err)
	}
	_, err = m.API().Txn(ctx(t), target.Then(target.OpPut("1", ""), target.OpPut("2", ""), target.OpPut("3", "")))
	if err == nil {
		t.Error("ETCD_MAX_TXN_OPS is not respected")
	}
	target.Until(t, 5*time.Second, "a warning about an unknown variable", func() bool {
		return strings.Contains(m.Log(), "ETCD_NO_SUCH_THING")
	})
}

// A flag given both on the command line and in the environment is a conflict and ends the program.
func TestEnvironmentConflict(t *testing.T) {
	code, out := target.Exec(t, 10*time.Second, []string{"ETCD_NAME=env"}, append(urls(t), "--name", "flag")...)
	if code != 1 || !strings.Contains(out, "conflicting environment variable") || !strings.Contains(out, "ETCD_NAME") {
		t.Errorf("exit %d\n%s", code, out)
	}
}

// Booleans need an equals sign to be false, and one dash is as good as two.
func TestFlagSyntax(t *testing.T) {
	m := target.Single(t, "-max-txn-ops=1", "--pre-vote=false", "-enable-pprof")
	_, err := m.API().Txn(ctx(t), target.Then(target.OpPut("1", ""), target.OpPut("2", "")))
	if err == nil {
		t.Error("-max-txn-ops=1 is not respected")
	}
}

// All client URLs of a list are served.
func TestSeveralClientURLs(t *testing.T) {
	m := target.Prepare(t)
	second := target.URL(t)
	both := m.ClientURL + "," + second
	m.SetFlag("--listen-client-urls", both)
	m.SetFlag("--advertise-client-urls", both)
	m.Start()
	m.WaitReady()
	put(t, m, "k")
	r, err := target.Request(nil, "POST", second+"/v3/kv/range", `{"key":"aw=="}`)
	if err != nil || !strings.Contains(r.Body, `"count":"1"`) {
		t.Errorf("%v %v", r, err)
	}
	l, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{})
	if err != nil || len(l.Members[0].ClientURLs) != 2 {
		t.Errorf("%v %v", l, err)
	}
}

// The log is JSON lines with level, time, caller and message, and says when clients are served.
func TestLogFormat(t *testing.T) {
	m := target.Single(t)
	var log string
	target.Until(t, 5*time.Second, "the log says that clients are served", func() bool {
		log = m.Log()
		return strings.Contains(log, "ready to serve client requests") && strings.HasSuffix(log, "\n")
	})
	ready := false
	s := bufio.NewScanner(strings.NewReader(log))
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		var line map[string]any
		if err := json.Unmarshal(s.Bytes(), &line); err != nil {
			t.Errorf("not JSON: %q", s.Text())
			continue
		}
		for _, k := range []string{"level", "ts", "msg"} {
			if v, _ := line[k].(string); v == "" {
				t.Errorf("no %s in %q", k, s.Text())
			}
		}
		if ts, _ := line["ts"].(string); ts != "" {
			if _, err := time.Parse("2006-01-02T15:04:05.000000Z0700", ts); err != nil {
				t.Error(err)
			}
		}
		ready = ready || line["msg"] == "ready to serve client requests"
	}
	if !ready {
		t.Error(`no line "ready to serve client requests"`)
	}
}

// Level, format and output of the log can be set.
func TestLogOptions(t *testing.T) {
	f := filepath.Join(t.TempDir(), "server.log")
	m := target.Single(t, "--log-outputs", f, "--log-format", "console", "--log-level", "info")
	target.Until(t, 5*time.Second, "the log file says that clients are served", func() bool {
		b, _ := os.ReadFile(f)
		return strings.Contains(string(b), "ready to serve client requests") && !strings.HasPrefix(string(b), "{")
	})
	if strings.Contains(m.Log(), "ready to serve client requests") {
		t.Error("the log is on standard output too")
	}
	q := target.Single(t, "--log-level", "error")
	if strings.Contains(q.Log(), `"level":"info"`) {
		t.Errorf("information at level error:\n%s", q.Log())
	}
}

// The data directory is private, and the WAL may be in another directory.
func TestDataDirs(t *testing.T) {
	wal := filepath.Join(t.TempDir(), "wal")
	m := target.Single(t, "--wal-dir", wal)
	put(t, m, "k")
	fi, err := os.Stat(m.Dir)
	target.Must(t, err)
	if fi.Mode().Perm() != 0o700 {
		t.Errorf("mode %v", fi.Mode())
	}
	if e, err := os.ReadDir(wal); err != nil || len(e) == 0 {
		t.Errorf("nothing in the directory for the log: %v", err)
	}
	m.Reboot()
	if n := count(t, m); n != 1 {
		t.Errorf("%d keys", n)
	}
}

// The program does not serve a client before it is ready, and then serves those who connected
// early.
func TestEarlyClientIsServed(t *testing.T) {
	m := target.Prepare(t)
	cli := m.Client()
	done := make(chan error, 1)
	go func() {
		c, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		defer cancel()
		_, err := cli.Put(c, "early", "1")
		done <- err
	}()
	m.Start()
	target.Must(t, <-done)
}

// Killed in the middle of starting, the program starts again as if nothing had happened.
func TestKilledWhileStarting(t *testing.T) {
	m := target.Single(t)
	for i := range 20 {
		put(t, m, fmt.Sprint("k", i))
	}
	for i := range 6 {
		m.Kill()
		m.Start()
		time.Sleep(time.Duration(i*30) * time.Millisecond) // the moment of the kill, not a wait for something
	}
	m.Kill()
	m.Start()
	m.WaitReady()
	if n := count(t, m); n != 20 {
		t.Errorf("%d keys", n)
	}
}
