package inputs

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// trial is one input with real ports and files. etcd and coordd get it one after the other.
type trial struct {
	input
	settings settings
	url      string
	tls      *tls.Config // nil without TLS
}

func newTrial(t *testing.T, s settings, in input) trial {
	ports, ca := cluster.FreePorts(t, 3), testcert.New(t)
	pair := ca.Issue(t.TempDir(), "m", "127.0.0.1")
	r := strings.NewReplacer("$CERT", pair.CertFile, "$KEY", pair.KeyFile, "$CA", ca.File,
		"$C", fmt.Sprint(ports[0]), "$P", fmt.Sprint(ports[1]), "$M", fmt.Sprint(ports[2]))
	for _, list := range [][]string{in.args, in.env} {
		for i := range list {
			list[i] = r.Replace(list[i])
		}
	}
	in.file = r.Replace(in.file)
	x := trial{in, s, r.Replace("http://127.0.0.1:$C"), nil}
	if strings.HasPrefix(s["listen-client-urls"].(string), "https") {
		cert, err := tls.LoadX509KeyPair(pair.CertFile, pair.KeyFile)
		must.OK(t, err)
		x.url, x.tls = r.Replace("https://127.0.0.1:$C"), &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}
	}
	return x
}

// start runs a program in a new working directory, which becomes that of the test. It returns an error if the
// program refuses the input.
func (x trial) start(t *testing.T, program string) (*cluster.Member, error) {
	dir := t.TempDir()
	t.Chdir(dir)
	must.OK(t, os.WriteFile("c.yaml", []byte(x.file), 0o600))
	m := cluster.NewMember(t, filepath.Base(program))
	m.Use(program)
	m.Launch = func(cmd *exec.Cmd) (func(), error) {
		cmd.Args, cmd.Env, cmd.Dir = append(cmd.Args[:1], x.args...), append(cmd.Env, x.env...), dir
		return func() {}, nil
	}
	must.OK(t, m.Start())
	return m, m.WaitReady(limit)
}

// effects returns what clients and operators see of the running server.
func (x trial) effects(t *testing.T) map[string]string {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{x.url}, TLS: x.tls, Logger: zap.NewNop()})
	must.OK(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	list, err := c.MemberList(ctx)
	must.OK(t, err)
	m := list.Members[0]
	seen := map[string]string{"member": fmt.Sprintln(list.Header.ClusterId, m.ID, m.Name, m.PeerURLs, slices.Sorted(slices.Values(m.ClientURLs)))}
	for _, n := range []int{5, 129} {
		_, err := c.Txn(ctx).Then(slices.Repeat([]clientv3.Op{clientv3.OpGet("k")}, n)...).Commit()
		seen[fmt.Sprint(n, " operations")] = fmt.Sprint(err == nil)
	}
	for _, n := range []int{20_000, 1_700_000} {
		_, err := c.Put(ctx, "k", strings.Repeat("v", n))
		seen[fmt.Sprint(n, " bytes")] = fmt.Sprint(err == nil)
	}
	for _, pattern := range []string{"*/member/snap/db", "*/*/member/snap/db", "*/member/wal", "w", "*.log", "s:0"} {
		seen[pattern] = fmt.Sprint(filepath.Glob(pattern))
	}
	seen["version"], _ = x.get("/version", "", x.tls)
	// The defaults of these two flags differ, and so does the effect of the level debug; see docs/differences.md.
	if origins, _ := x.settings["cors"].(string); origins != "" && x.tls == nil {
		seen["origin"] = x.permittedOrigin(t)
	}
	if x.settings["host-whitelist"] != nil {
		seen["host"], _ = x.get("/version", "a.test", x.tls)
	}
	if x.settings["log-level"] != "debug" {
		seen["profiles"], _ = x.get("/debug/pprof/cmdline", "", x.tls)
	}
	seen["stranger"], _ = x.get("/version", "", &tls.Config{InsecureSkipVerify: true})
	_, metrics := x.get("/metrics", "", x.tls)
	seen["quota"] = regexp.MustCompile(`(?m)^etcd_server_quota_backend_bytes .*`).FindString(metrics)
	gates, _ := x.settings["feature-gates"].(string)
	for _, g := range regexp.MustCompile(`feature_enabled{name="(\w+)".* (.)`).FindAllStringSubmatch(metrics, -1) {
		if strings.Contains(gates, g[1]) {
			seen[g[1]] = g[2]
		}
	}
	return seen
}

// permittedOrigin returns the origin that may read the response to a page of http://a.test:1.
func (x trial) permittedOrigin(t *testing.T) string {
	r := must.Get(http.NewRequest(http.MethodGet, x.url+"/version", nil))(t)
	r.Close = true
	r.Header.Set("Origin", "http://a.test:1")
	resp := must.Get((&http.Client{Timeout: limit}).Do(r))(t)
	must.OK(t, resp.Body.Close())
	return resp.Header.Get("Access-Control-Allow-Origin")
}

// get returns the status and the body of a response.
func (x trial) get(path, host string, config *tls.Config) (status, body string) {
	r, _ := http.NewRequest(http.MethodGet, x.url+path, nil) // the URL is valid
	r.Host = host
	c := http.Client{Timeout: limit, Transport: &http.Transport{TLSClientConfig: config.Clone(), DisableKeepAlives: true}}
	resp, err := c.Do(r)
	if err != nil {
		return "refused", ""
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body) // a short body causes a difference
	return resp.Status, string(b)
}

// compareLogged compares the settings whose effect takes long to appear. etcd logs them at its start.
func (x trial) compareLogged(t *testing.T, log string) {
	var logged map[string]any
	d := json.NewDecoder(strings.NewReader(regexp.MustCompile(`{.*"starting an etcd server".*`).FindString(log)))
	d.UseNumber()
	must.OK(t, d.Decode(&logged))
	l, err := embed.Load(x.args, x.env)
	must.OK(t, err)
	c := l.Config
	ours := map[string]any{
		"heartbeat-interval": c.Heartbeat, "election-timeout": c.ElectionTimeout, "pre-vote": c.PreVote,
		"initial-election-tick-advance": c.InitialTickAdvance, "corrupt-check-time-interval": c.CorruptCheckTime,
		"compact-check-time-interval": c.CompactHashCheckTime, "max-concurrent-streams": c.MaxConcurrentStreams,
	}
	for flag, value := range map[string]any{ // their defaults depend on the release
		"snapshot-count": c.SnapshotCount, "snapshot-catchup-entries": c.CatchUpEntries, "max-learners": c.MaxLearners,
		"auto-compaction-mode": c.AutoCompactionMode,
	} {
		if x.settings[flag] != nil {
			ours[flag] = value
		}
	}
	for name, value := range ours {
		if fmt.Sprint(value) != fmt.Sprint(logged[name]) {
			t.Errorf("%s: etcd has %v, coordd %v", name, logged[name], value)
		}
	}
}

// compare gives the input to both programs. It skips the test if etcd refuses it.
func (x trial) compare(t *testing.T, etcd string) {
	t.Log(x.input)
	theirs, err := x.start(t, etcd)
	if err != nil {
		t.Skipf("%.600s", cluster.Tail(theirs.Log(), 1))
	}
	want := x.effects(t)
	x.compareLogged(t, theirs.Log())
	theirs.Kill()
	_, err = x.start(t, cluster.Program(t))
	must.OK(t, err)
	got := x.effects(t)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s: etcd has %q, coordd %q", name, want[name], got[name])
		}
	}
}

func TestServers(t *testing.T) {
	testenv.SkipLong(t)
	d := newDice(t)
	for _, release := range testenv.EtcdVersions() {
		etcd, wanted := testenv.Etcd(t, release, "etcd"), 7**rounds
		for i, refused := 0, 0; i-refused < wanted; i++ {
			if refused > 4*wanted {
				t.Fatalf("etcd %s refuses most inputs", release)
			}
			s := d.settings(release)
			in := d.spell(s)
			t.Run(fmt.Sprint(release, "-", i), func(t *testing.T) {
				defer func() {
					if t.Skipped() {
						refused++
					}
				}()
				newTrial(t, s, in).compare(t, etcd)
			})
		}
	}
}

// etcd starts with these settings. coordd must name the flag, and the documentation must have the reason.
func TestRefused(t *testing.T) {
	docs, err := os.ReadFile("../../docs/differences.md")
	must.OK(t, err)
	d, etcd := newDice(t), testenv.Etcd(t, "3.7", "etcd")
	for _, c := range []struct {
		flag  string
		value any
		row   string
	}{
		{"bcrypt-cost", 3, "replaces a wrong `--bcrypt-cost`"},
		{"client-cert-auth", true, "ignores the rule for `http` URLs"},
		{"cert-file", "$CERT", "incomplete or contradictory TLS settings"},
		{"data-dir", `"d"`, "for a part of the path"},
		{"max-txn-ops", 0, "`--max-txn-ops 0`"},
		{"auto-compaction-retention", "-1h", "a negative `--auto-compaction-retention`"},
	} {
		s := basics()
		s[c.flag] = c.value
		in := d.spell(s)
		t.Run(c.flag, func(t *testing.T) {
			x := newTrial(t, s, in)
			theirs, err := x.start(t, etcd)
			// etcd accepts a negative retention, but its first compaction then races with its start, and may panic.
			for try := 0; try < 20 && err != nil && strings.Contains(err.Error(), "v3compactor"); try++ {
				theirs, err = x.start(t, etcd)
			}
			must.OK(t, err)
			theirs.Kill()
			if _, err := x.start(t, cluster.Program(t)); err == nil || !strings.Contains(err.Error(), "--"+c.flag) {
				t.Errorf("%v\ngot %v", x.input, err)
			}
			if !strings.Contains(string(docs), c.row) {
				t.Errorf("docs/differences.md has no row with %q", c.row)
			}
		})
	}
}
