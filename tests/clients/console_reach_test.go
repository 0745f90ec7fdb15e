package clients

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// TestConsoleOverNetworks uses the console and a WebSocket in Chromium with TLS, and through examples/proxies.
func TestConsoleOverNetworks(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	browser, ca := startChromium(t), testcert.New(t)
	pair := ca.Issue(t.TempDir(), "store", "store.test")
	use := func(t *testing.T, s *store, url string) {
		s.put("color", "blue")
		b := newTab(t, browser, withHost(url, "store.test"))
		b.see("h1", "Overview")
		b.open(keyPage("color"))
		b.click("button", "Edit")
		b.fill("textarea", "green")
		b.submit("Save")
		s.expect("color", "green")
		b.see(".badge.good", "Live")
		s.put("color", "red")
		b.see(".value", "red")

		b.visit(withHost(url, "store.test") + "/health") // a page without the console's content security policy
		b.until(`window.socket = new WebSocket(location.origin.replace("http", "ws") + "/v3/kv/put"),
			socket.onopen = () => socket.send(JSON.stringify({key: btoa("color"), value: btoa("socket")}))`)
		s.expect("color", "socket")
	}

	t.Run("TLS", func(t *testing.T) {
		m, url := cluster.NewMember(t, "m1"), fmt.Sprint("https://127.0.0.1:", cluster.FreePorts(t, 1)[0])
		m.Use(cluster.Program(t), "--unsafe-no-fsync", "--listen-client-urls", m.ClientURL+","+url,
			"--cert-file", pair.CertFile, "--key-file", pair.KeyFile)
		m.Restart(t)
		use(t, newStore(t, &cluster.Cluster{Members: []*cluster.Member{m}}), url)
	})

	dir := t.TempDir()
	both := append(must.Get(os.ReadFile(pair.CertFile))(t), must.Get(os.ReadFile(pair.KeyFile))(t)...)
	must.OK(t, os.WriteFile(dir+"/proxy.pem", both, 0o600))
	must.OK(t, os.WriteFile(dir+"/main.conf", []byte(`daemon off; master_process off; pid pid; events {} http { access_log off;
		client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
		include nginx.conf; }`), 0o600))
	for _, proxy := range []struct {
		file, scheme, program string
		args                  []string
	}{
		{"nginx.conf", "https", "nginx", []string{"-p", dir, "-c", "main.conf", "-e", "stderr"}},
		{"haproxy-http.cfg", "https", "haproxy", []string{"-db", "-n", "1000", "-f", dir + "/haproxy-http.cfg"}},
		{"haproxy.cfg", "http", "haproxy", []string{"-db", "-n", "1000", "-f", dir + "/haproxy.cfg"}},
	} {
		t.Run(proxy.file, func(t *testing.T) {
			c := cluster.New(t, 1, "--unsafe-no-fsync", "--host-whitelist=store.test") // as the examples say for loopback
			member := strings.TrimPrefix(c.Members[0].ClientURL, "http://")
			address := fmt.Sprint("127.0.0.1:", cluster.FreePorts(t, 1)[0])
			text := strings.NewReplacer(
				"10.0.0.1:2379", member, "10.0.0.2:2379", member, "10.0.0.3:2379", member, " port 2381", "",
				"listen 2379", "listen "+address, "bind :2379", "bind "+address,
				"/etc/coordd/proxy.crt", pair.CertFile, "/etc/coordd/proxy.key", pair.KeyFile,
				"/etc/coordd/proxy.pem", dir+"/proxy.pem", "/etc/coordd/ca.crt", ca.File,
				"ssl_verify_client on", "ssl_verify_client off", "verify required", "verify none", // the browser has no certificate
			).Replace(string(must.Get(os.ReadFile("../../examples/proxies/" + proxy.file))(t)))
			must.OK(t, os.WriteFile(filepath.Join(dir, proxy.file), []byte(text), 0o600))
			launchAt(t, address, program(t, proxy.program, proxy.program), proxy.args...)
			use(t, newStore(t, c), proxy.scheme+"://"+address)
		})
	}
}

// launchAt starts a server that ends with the test, and waits until it listens at an address.
func launchAt(t *testing.T, address, name string, args ...string) {
	cmd := command(t, name, args...)
	cmd.Stderr = t.Output()
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	cluster.Eventually(t, limit, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
