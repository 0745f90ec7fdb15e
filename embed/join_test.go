package embed

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Three nodes with the same settings found a cluster, also if members need certificates.
func TestJoinWithTLS(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	ca := testcert.New(t)
	dir := t.TempDir()
	pair := ca.Issue(t.TempDir(), "member", "127.0.0.1", "127.0.42.1", "127.0.42.2", "127.0.42.3")
	var join []string
	nodes, listeners := make([]*Node, 3), make([]net.Listener, 3)
	for i := range nodes { // find free ports, at addresses that no other test uses
		ln, err := net.Listen("tcp", fmt.Sprintf("127.0.42.%d:0", i+1))
		if err != nil {
			t.Skipf("this system has only one loopback address: %v", err)
		}
		listeners[i] = ln
		join = append(join, ln.Addr().String())
	}
	var all errgroup.Group
	for i := range nodes {
		_ = listeners[i].Close()
		cfg := NewTestConfig(filepath.Join(dir, fmt.Sprint(i)))
		cfg.Name, cfg.Join, cfg.Expect = fmt.Sprint("m", i), join, 3
		cfg.Heartbeat, cfg.ElectionTimeout = 100*time.Millisecond, time.Second // a question may take twice as long, and a handshake on a busy machine some 0.3 s
		cfg.ListenPeerURLs = []string{"https://" + join[i]}
		cfg.PeerTLS = TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true}
		all.Go(func() (err error) {
			nodes[i], err = Start(testContext(t), cfg)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		ready(t, n)
	}
	if _, err := nodes[0].Client().Put(testContext(t), "k", "v"); err != nil {
		t.Error(err)
	}
	for _, n := range nodes {
		all.Go(n.Close)
	}
	wantNoError(t, all.Wait(), "close")
}

// Without a secret, a member listens on all addresses only if a setting says so.
func TestInsecure(t *testing.T) {
	const join = "--join 127.0.0.1:8 "
	resolve := func(args string) *Config {
		l, err := load(t, strings.Fields(args), nil)
		wantNoError(t, err, args)
		return l.Config.resolved()
	}
	for args, want := range map[string]string{
		join:                                     "[http://localhost:2380] [http://localhost:2379] []",
		"--insecure":                             "[http://localhost:2380] [http://localhost:2379] []",
		join + "--insecure":                      "[http://0.0.0.0:8] [http://0.0.0.0:2379] []",
		join + "--insecure --secret-file secret": "[https://0.0.0.0:8] [https://0.0.0.0:2379] [http://0.0.0.0:2381]",
		join + "--insecure --listen-client-urls http://127.0.0.1:9": "[http://0.0.0.0:8] [http://127.0.0.1:9] []",
	} {
		c := resolve(args)
		if got := fmt.Sprint(c.ListenPeerURLs, c.ListenClientURLs, c.ListenMetricsURLs); got != want {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
	advertised := func(args string) string {
		c := resolve(join + args)
		return fmt.Sprint(c.AdvertisePeerURLs, c.AdvertiseClientURLs)
	}
	got := advertised("--insecure")
	if want := advertised("--listen-peer-urls http://0.0.0.0:8 --listen-client-urls http://0.0.0.0:2379"); got != want {
		t.Errorf("the member advertises %s, but with the same listen URLs in flags %s", got, want)
	}
}

func TestWarnsOfSettingsThatAdmitNobody(t *testing.T) {
	const join = "--join 10.0.0.1:2380 "
	for args, want := range map[string]string{
		join:                    "listens only on localhost",
		join + "--insecure":     "",
		"--join localhost:2380": "",
		join + "--initial-advertise-peer-urls http://10.0.0.1:2380": "",
		"--cors https://a.test/":                                    "allows no page",
		"--cors a.test":                                             "allows no page",
		"--cors https://*.test":                                     "allows no page",
		"--host-whitelist *.test":                                   "allows no name",
		"--host-whitelist http://a.test":                            "allows no name",
		"--cors *,http://a.test:1 --host-whitelist *,a":             "",
	} {
		l, err := load(t, strings.Fields(args), nil)
		wantNoError(t, err, args)
		var got string
		for _, n := range l.Config.resolved().warnings().notes() {
			got += n.Text
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}

// Mistakes in the settings are explained.
func TestJoinSettings(t *testing.T) {
	for want, args := range map[string][]string{
		"--expect needs --join": {"--expect=3"},
		"--expect is -1":        {"--join=a:2380", "--expect=-1"},
		"--expect is 1000":      {"--join=a:2380", "--expect=1000"},
		"write an address as":   {"--join=a"},
		"Choose one of":         {"--join=a:2380", "--initial-cluster=default=http://localhost:2380"},
	} {
		if _, err := load(t, append(args, "--data-dir="+t.TempDir()), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", args, err, want)
		}
	}
	l, err := load(t, []string{"--join=a:2380,https://b:2380,dns://store.default.svc:2380", "--expect=3", "--listen-client-urls=http://0.0.0.0:2379", "--data-dir=" + t.TempDir()}, nil)
	if err != nil || len(l.Config.Join) != 3 || strings.Contains(l.Config.AdvertiseClientURLs[0], "0.0.0.0") {
		t.Errorf("%+v, %v", l, err)
	}
	cfg := NewTestConfig(t.TempDir())
	cfg.Join = []string{"a:2380"}
	if _, err := Start(context.Background(), cfg); err == nil || !strings.Contains(err.Error(), "Config.ListenPeerURLs") {
		t.Errorf("a node that the others cannot reach: %v", err)
	}
}
