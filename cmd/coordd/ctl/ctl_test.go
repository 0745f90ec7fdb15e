package ctl

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/job"
	"github.com/coordd/coordd/embed"
)

func TestMain(m *testing.M) {
	job.Supervise()
	flag.Parse()
	goleak.VerifyTestMain(m)
}

// limit is the longest time that a command may take on a busy machine.
const limit = time.Minute

// tool runs commands against a member in this process.
type tool struct {
	t    *testing.T
	node *embed.Node
	env  map[string]string
	dir  string
	mute atomic.Bool // what is sent gets lost, as if the member were paused

	stdin string      // of runWith
	other *embed.Node // the member at the endpoint "other", or nil
}

func newTool(t *testing.T) *tool {
	dir := t.TempDir()
	cfg := embed.NewTestConfig(filepath.Join(dir, "data"))
	cfg.BcryptCost = 4
	node, err := embed.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := node.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return &tool{t: t, node: node, env: map[string]string{}, dir: dir}
}

// run runs a command line and gives what it wrote and its exit code.
func (tl *tool) run(ctx context.Context, stdin string, args ...string) (stdout, stderr string, code int) {
	var out, errOut bytes.Buffer
	root := &cobra.Command{Use: "coordd"}
	root.SetOut(&out)
	root.SetErr(&errOut)
	root.SetIn(strings.NewReader(stdin))
	root.AddCommand(commands(&settings{
		lookup:     func(name string) (string, bool) { v, ok := tl.env[name]; return v, ok },
		connection: connection{extra: []client.Option{client.WithDialer(tl.dial)}},
	})...)
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(args)
	code = Report(&errOut, root.ExecuteContext(ctx))
	return out.String(), errOut.String(), code
}

// dial reaches the member under every name but "down".
func (tl *tool) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if strings.HasPrefix(address, "down:") {
		return nil, fmt.Errorf("connection refused")
	}
	if tl.other != nil && strings.HasPrefix(address, "other:") {
		return tl.other.Dialer()(ctx, address)
	}
	conn, err := tl.node.Dialer()(ctx, address)
	return mutable{conn, &tl.mute}, err
}

// mutable is a connection that loses what is sent while mute is set.
type mutable struct {
	net.Conn
	mute *atomic.Bool
}

func (c mutable) Write(b []byte) (int, error) {
	if c.mute.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// masks replace what differs from run to run.
var masks = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`("(?:ClusterID|MemberID|Leader)" : )[1-9]\d*`), "${1}ID"},
	{regexp.MustCompile(`("(?:cluster_id|member_id|leader_id|leader|ID)":)[1-9]\d*`), "${1}0"},
	// Hexadecimal ids have any number of digits. In some places, spaces stand for zeros at the start.
	{regexp.MustCompile(`("(?:cluster_id|member_id|ID)":)"[0-9a-f]+"`), `${1}"HEX"`},
	{regexp.MustCompile(`\b([Mm]ember|lease) +[0-9a-f]+ (added|granted|already|of)\b`), "$1 HEX $2"},
	{regexp.MustCompile(`(?m)\bcluster +[0-9a-f]+( to .*)?$`), "cluster HEX$1"},
	{regexp.MustCompile(`(?m)^[0-9a-f]+(, started, )`), "HEX$1"},
	{regexp.MustCompile(`(?m)^(m1:\d+), [0-9a-f]+(, 3\.)`), "$1, HEX$2"},
	// The first writes of a new cluster may have no times. times_test.go checks them.
	{regexp.MustCompile(`(?m)^(before )?\d{4}-\d\d-\d\d \S+ \S+\n|,"(time|before)":"[^"]+"`), ""},
	{regexp.MustCompile(`took = [0-9.]+.?s`), "took = TIME"},
	{regexp.MustCompile(`(keys at revision \d+), \d+ kB`), "$1, SIZE"},
	{regexp.MustCompile(`\d+ kB before, \d+ kB now`), "SIZE before, SIZE now"},
	{regexp.MustCompile(`(?m)^[0-9a-f]+, (\d+), (\d+), \d+ kB, `), "HASH, $1, $2, SIZE, "},
	{regexp.MustCompile(`\b[0-9a-f]{64}\b`), "SHA256"},
	{regexp.MustCompile(`\. took [0-9.]+.?s`), ". took TIME"},
	{regexp.MustCompile(`"took":"[^"]+"`), `"took":"TIME"`},
	{regexp.MustCompile(`("Took" : )"[^"]+"`), `${1}"TIME"`},
	{regexp.MustCompile(`("RaftTerm" : )\d+`), "${1}N"},
	{regexp.MustCompile(`"(raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":\d+`), `"${1}":1`},
	{regexp.MustCompile(`context deadline exceeded; [^"\n]+`), "context deadline exceeded; ADVICE"},
	{regexp.MustCompile(`remaining\(\d+s\)`), "remaining(Ns)"},
	{regexp.MustCompile(`, \d+ kB, \d+ kB, \d+%, 2.1 GB, (\w+), (\w+), \d+, \d+, \d+,`), ", SIZE, SIZE, N%, 2.1 GB, $1, $2, TERM, INDEX, INDEX,"},
}

func mask(s, dir string) string {
	s = strings.ReplaceAll(s, dir, "DIR")
	for _, m := range masks {
		s = m.pattern.ReplaceAllString(s, m.with)
	}
	return s
}

// TestMask checks that ids are replaced whatever digits they consist of.
func TestMask(t *testing.T) {
	for _, id := range []uint64{1, 0xadd, 0x33b05, 1234567890123456, 0x1234567890123456, 1<<64 - 3} {
		out := fmt.Sprintf(`Member %16[1]x added to cluster %16[1]x
%[1]x, started, m1, http://m1:2380, , false
m1:2379, %[1]x, 3.7.3, 3.7.0
lease %016[1]x granted with TTL(60s)
{"cluster_id":%[1]d,"member_id":"%[1]x"}
`, id)
		want := `Member HEX added to cluster HEX
HEX, started, m1, http://m1:2380, , false
m1:2379, HEX, 3.7.3, 3.7.0
lease HEX granted with TTL(60s)
{"cluster_id":0,"member_id":"HEX"}
`
		if got := mask(out, "DIR"); got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

// The outputs of all commands, against a member. Run with -rewrite to write them anew, and read the
// difference.
func TestCommands(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		tl := newTool(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "env":
				name, value, _ := strings.Cut(d.Input, "=")
				tl.env[name] = value
				return ""
			case "run":
			default:
				t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
			}
			line, stdin, _ := strings.Cut(d.Input, "\n")
			line = strings.ReplaceAll(line, "DIR", tl.dir)
			words, err := splitWords(line)
			if err != nil {
				t.Fatalf("%s: %v", d.Pos, err)
			}
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			out, errOut, code := tl.run(ctx, strings.ReplaceAll(stdin, "<empty>", "")+"\n", words...)
			if errOut != "" {
				errOut = "stderr:\n" + errOut
			}
			if code != 0 {
				errOut += fmt.Sprintf("exit %d\n", code)
			}
			return mask(out+errOut, tl.dir)
		})
	})
}

// A watch prints what happens, runs a command for each change, and ends as interrupted.
func TestWatchCommand(t *testing.T) {
	tl := newTool(t)
	put := func(k, v string) {
		t.Helper()
		if _, errOut, code := tl.run(context.Background(), "", "put", k, v); code != 0 {
			t.Fatal(errOut)
		}
	}
	put("k", "1")
	put("k", "2")
	put("l", "3")
	del := func() {
		t.Helper()
		if _, errOut, code := tl.run(context.Background(), "", "del", "k"); code != 0 {
			t.Fatal(errOut)
		}
	}
	del()
	for _, tt := range []struct {
		args []string
		env  map[string]string
		want string
	}{
		{[]string{"watch", "k", "--rev", "2"}, nil, "PUT\nk\n1\nPUT\nk\n2\nDELETE\nk\n\n"},
		{[]string{"watch", "--rev", "2"}, map[string]string{"ETCDCTL_WATCH_KEY": "k", "ETCDCTL_WATCH_RANGE_END": "z"}, "PUT\nk\n1\nPUT\nk\n2\nPUT\nl\n3\nDELETE\nk\n\n"},
		{[]string{"watch", "", "--prefix", "--rev", "3", "--prev-kv"}, nil, "PUT\nk\n1\nk\n2\nPUT\nl\n3\nDELETE\nk\n2\nk\n\n"},
		{[]string{"watch", "k", "--rev", "5", "--", "sh", "-c", "echo $ETCD_WATCH_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"}, nil,
			"DELETE\nk\n\n5 \"DELETE\" \"k\" \"\"\n"},
	} {
		tl.env = tt.env
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		got, errOut, code := tl.runUntil(ctx, cancel, tt.want, tt.args...)
		cancel()
		if got != tt.want || code != cli.ExitInterrupted || errOut != "" {
			t.Errorf("%v: got %q, %q, exit %d; want %q", tt.args, got, errOut, code, tt.want)
		}
	}
}

// The command of a watch runs for each value that the store takes, and gets each one that fits into a variable.
func TestWatchCommandWithLargeValues(t *testing.T) {
	tl := newTool(t)
	fits := 128<<10 - 1 - len(`ETCD_WATCH_VALUE=""`)
	for _, value := range []string{strings.Repeat("x", fits), strings.Repeat("x", fits+1), strings.Repeat("\x00", 40<<10), "last"} {
		if _, errOut, code := tl.run(t.Context(), value, "put", "k"); code != 0 {
			t.Fatal(errOut)
		}
	}
	t.Setenv("ETCD_WATCH_VALUE", "of an outer watch")
	lengths := filepath.Join(t.TempDir(), "lengths")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_, errOut, code := tl.run(ctx, "", "watch", "k", "--rev", "1", "--",
		"sh", "-c", `echo ${#ETCD_WATCH_VALUE} >>"$0"; [ "$ETCD_WATCH_VALUE" != '"last"' ] || exit 42`, lengths)
	got, _ := os.ReadFile(lengths)
	if want := fmt.Sprintf("%d\n0\n0\n6\n", fits+2); string(got) != want || code != 42 || strings.Count(errOut, "is not set") != 2 {
		t.Errorf("lengths %q, want %q; exit %d: %s", got, want, code, errOut)
	}
}

func TestGetRaw(t *testing.T) {
	tl := newTool(t)
	for _, value := range []string{"no line break", "\x00\xff\r\n\n"} {
		if _, errOut, code := tl.run(t.Context(), value, "put", "k"); code != 0 {
			t.Fatal(errOut)
		}
		if got, errOut, code := tl.run(t.Context(), "", "get", "k", "--raw"); got != value || code != 0 {
			t.Errorf("got %q, want %q; exit %d: %s", got, value, code, errOut)
		}
	}
	for args, want := range map[string]int{
		"missing":       cli.ExitFailed,
		"k z":           cli.ExitArguments,
		"k --prefix":    cli.ExitArguments,
		"k --keys-only": cli.ExitArguments,
		"k --hex":       cli.ExitArguments,
		"k -w json":     cli.ExitArguments,
	} {
		if got, errOut, code := tl.run(t.Context(), "", strings.Fields("get --raw "+args)...); got != "" || code != want {
			t.Errorf("%s: got %q, exit %d, want %d: %s", args, got, code, want, errOut)
		}
	}
}

// stopAfter is a writer that stops the command when everything wanted was written.
type stopAfter struct {
	got  bytes.Buffer
	want int
	stop func()
}

func (w *stopAfter) Write(p []byte) (int, error) {
	n, err := w.got.Write(p)
	if w.got.Len() >= w.want {
		w.stop()
	}
	return n, err
}

// runUntil runs a command until it has written as much as want.
func (tl *tool) runUntil(ctx context.Context, stop func(), want string, args ...string) (stdout, stderr string, code int) {
	out := &stopAfter{want: len(want), stop: stop}
	var errOut bytes.Buffer
	root := &cobra.Command{Use: "coordd", SilenceErrors: true, SilenceUsage: true}
	root.SetOut(out)
	root.SetErr(&errOut)
	root.AddCommand(commands(&settings{
		lookup:     func(name string) (string, bool) { v, ok := tl.env[name]; return v, ok },
		connection: connection{extra: []client.Option{client.WithDialer(tl.dial)}},
	})...)
	root.SetArgs(args)
	code = Report(&errOut, root.ExecuteContext(ctx))
	return out.got.String(), errOut.String(), code
}

// A lease that is kept alive is renewed and reported until it is revoked.
func TestKeepAliveCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tl := newTool(t)
		out, _, _ := tl.run(context.Background(), "", "lease", "grant", "2")
		id := strings.Fields(out)[1]
		renewed := make(chan struct{})
		done := make(chan struct{})
		var got string
		var code int
		go func() {
			defer close(done)
			got, _, code = tl.runUntil(context.Background(), func() {
				select {
				case <-renewed:
				default:
					close(renewed)
				}
			}, fmt.Sprintf("lease %s keepalived with TTL(2)\n", id), "lease", "keep-alive", id)
		}()
		<-renewed
		if _, errOut, code := tl.run(context.Background(), "", "lease", "revoke", id); code != 0 {
			t.Fatal(errOut)
		}
		<-done
		want := fmt.Sprintf("lease %s expired or revoked.\n", id)
		if !strings.HasSuffix(got, want) || code != cli.ExitFailed {
			t.Fatalf("exit %d, got %q", code, got)
		}
	})
}

// A snapshot that cannot be finished leaves no file, and one that is saved starts with the file of
// the member.
func TestSnapshotCommand(t *testing.T) {
	tl := newTool(t)
	path := filepath.Join(tl.dir, "backup.db")
	if _, errOut, code := tl.run(context.Background(), "", "snapshot", "save", path); code != 0 {
		t.Fatal(errOut)
	}
	info, err := os.Stat(path)
	if err != nil || info.Size()%512 != 32 || info.Mode().Perm() != 0o600 {
		t.Fatalf("saved %v, %v", info, err)
	}
	broken := filepath.Join(tl.dir, "broken.db")
	_, errOut, code := tl.run(context.Background(), "", "snapshot", "save", broken, "--endpoints", "down:1", "--command-timeout", "200ms")
	if code == 0 {
		t.Fatal("saved from a member that is down")
	}
	left, err := filepath.Glob(broken + "*")
	if err != nil || len(left) > 0 {
		t.Fatalf("left %v, %v; said %s", left, err, errOut)
	}
}

// domain is a DNS domain with one SRV record for clients.
type domain struct{ *net.Resolver }

func (domain) LookupSRV(_ context.Context, service, _, _ string) (string, []*net.SRV, error) {
	if service != "etcd-client-ssl-blue" {
		return "", nil, &net.DNSError{IsNotFound: true}
	}
	return "", []*net.SRV{{Target: "m1.example.com.", Port: 2379}}, nil
}

func TestDiscoverySRV(t *testing.T) {
	s := &connection{srv: "example.com", srvName: "blue", insecureSRV: true, commandTimeout: time.Second, endpoints: []string{"127.0.0.1:2379"}}
	if err := s.discover(t.Context(), domain{}); err != nil || s.endpoints[0] != "https://m1.example.com:2379" || len(s.endpoints) != 1 {
		t.Errorf("%v, %v", s.endpoints, err)
	}
	s.srvName = ""
	if err := s.discover(t.Context(), domain{}); err == nil || !strings.Contains(err.Error(), "--discovery-srv: there are no SRV records") {
		t.Error(err)
	}
}
