package front

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const waitTimeout = 2 * time.Minute

func TestMain(m *testing.M) { cluster.Main(m) }

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// example writes a file of examples/proxies with the addresses of a cluster and further replacements, and returns its
// path.
func example(t *testing.T, name string, c *cluster.Cluster, edits ...string) string {
	text, err := os.ReadFile("../../examples/proxies/" + name)
	must.OK(t, err)
	for i, m := range c.Members {
		edits = append(edits, fmt.Sprintf("10.0.0.%d:2379", i+1), strings.TrimPrefix(m.ClientURL, "http://"))
	}
	path := filepath.Join(t.TempDir(), name)
	must.OK(t, os.WriteFile(path, []byte(strings.NewReplacer(edits...).Replace(string(text))), 0o600))
	return path
}

func launch(t *testing.T, program string, args ...string) {
	var log strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.OK(t, cmd.Start())
	t.Cleanup(func() {
		if _, _ = cmd.Process.Kill(), cmd.Wait(); t.Failed() {
			t.Logf("%s:\n%s", program, cluster.Tail(log.String(), 20))
		}
	})
}

// use checks gRPC and HTTP through a proxy, while each member fails in turn.
func use(t *testing.T, c *cluster.Cluster, url string, config *tls.Config) {
	var options []client.Option
	if config != nil {
		options = append(options, client.WithTLS(config))
	}
	ctx := limited(t)
	native, err := client.New([]string{url}, options...)
	must.OK(t, err)
	defer native.Close()
	put := func(value string) {
		cluster.Eventually(t, waitTimeout, func() error { _, err := native.Put(ctx, "a", value); return err })
	}
	put(strings.Repeat("x", 1<<20+1000)) // above nginx's default
	put("first")

	transport := &http.Transport{TLSClientConfig: config}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/watch", strings.NewReader(`{"create_request":{"key":"Yg=="}}`))
	must.OK(t, err)
	response, err := transport.RoundTrip(request)
	must.OK(t, err)
	defer response.Body.Close()
	lines := bufio.NewReader(response.Body)
	for _, want := range []string{`"created":true`, `"events"`} {
		if line, err := lines.ReadString('\n'); !strings.Contains(line, want) {
			t.Fatalf("the watch over HTTP has %q, want %s: %v", line, want, err)
		}
		_, err = native.Put(ctx, "b", "v")
		must.OK(t, err)
	}

	watcher := native.Watch(ctx, "a", client.WithRev(3))
	for _, m := range c.Members {
		m.Kill()
		put(m.Name)
		for seen := false; !seen; {
			r, err := watcher.Next(ctx)
			must.OK(t, err)
			for _, e := range r.Events {
				seen = seen || string(e.Kv.Value) == m.Name
			}
		}
		m.Restart(t)
	}
}

func TestNginx(t *testing.T) {
	t.Parallel()
	nginx, c, ca, dir := testenv.Debian(t, "nginx", "nginx"), cluster.New(t, 3), testcert.New(t), t.TempDir()
	pair, address := ca.Issue(dir, "proxy", "127.0.0.1"), fmt.Sprint("127.0.0.1:", cluster.FreePorts(t, 1)[0])
	included := example(t, "nginx.conf", c, "listen 2379", "listen "+address,
		"/etc/coordd/proxy.crt", pair.CertFile, "/etc/coordd/proxy.key", pair.KeyFile, "/etc/coordd/ca.crt", ca.File)
	must.OK(t, os.WriteFile(dir+"/main.conf", []byte(`daemon off; master_process off; pid pid; events {} http { access_log off;
		client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5; include `+included+"; }"), 0o600))
	launch(t, nginx, "-p", dir, "-c", "main.conf", "-e", "stderr")
	use(t, c, "https://"+address, clientTLS(t, ca, pair.CertFile, pair.KeyFile))
}

// clientTLS returns the settings of a client that trusts a CA, and has a certificate.
func clientTLS(t *testing.T, ca *testcert.Authority, certFile, keyFile string) *tls.Config {
	certificate, err := tls.LoadX509KeyPair(certFile, keyFile)
	must.OK(t, err)
	authority, err := os.ReadFile(ca.File)
	must.OK(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	config.RootCAs.AppendCertsFromPEM(authority)
	return config
}

func TestHAProxyInModeHTTP(t *testing.T) {
	t.Parallel()
	haproxy, c, ca, dir := testenv.Debian(t, "haproxy", "haproxy"), cluster.New(t, 3), testcert.New(t), t.TempDir()
	pair, address := ca.Issue(dir, "proxy", "127.0.0.1"), fmt.Sprint("127.0.0.1:", cluster.FreePorts(t, 1)[0])
	both := append(must.Get(os.ReadFile(pair.CertFile))(t), must.Get(os.ReadFile(pair.KeyFile))(t)...)
	must.OK(t, os.WriteFile(dir+"/proxy.pem", both, 0o600))
	launch(t, haproxy, "-db", "-n", "1000", "-f", example(t, "haproxy-http.cfg", c, "bind :2379", "bind "+address, " port 2381", "",
		"/etc/coordd/proxy.pem", dir+"/proxy.pem", "/etc/coordd/ca.crt", ca.File))
	use(t, c, "https://"+address, clientTLS(t, ca, pair.CertFile, pair.KeyFile))
}

// A load balancer that uses HTTP/2 for everything sends such requests, and several over one connection.
func TestHTTPOverHTTP2IsRefused(t *testing.T) {
	t.Parallel()
	url := cluster.New(t, 1).Members[0].ClientURL
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for _, path := range []string{"/v1/kv/a", "/readyz", "/v3/kv/range"} {
		request := must.Get(http.NewRequestWithContext(limited(t), http.MethodGet, url+path, nil))(t)
		response := must.Get(transport.RoundTrip(request))(t)
		must.OK(t, response.Body.Close())
		if response.StatusCode != http.StatusUnsupportedMediaType {
			t.Errorf("%s: got %s with the headers %v", path, response.Status, response.Header)
		}
	}
}

func TestHAProxy(t *testing.T) {
	t.Parallel()
	haproxy, c, address := testenv.Debian(t, "haproxy", "haproxy"), cluster.New(t, 3), fmt.Sprint("127.0.0.1:", cluster.FreePorts(t, 1)[0])
	launch(t, haproxy, "-db", "-f", example(t, "haproxy.cfg", c, "bind :2379", "bind "+address, " port 2381", ""))
	use(t, c, "http://"+address, nil)
}
