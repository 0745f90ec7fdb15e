package embed

import (
	"crypto/fips140"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
)

// secureWeb starts a member at which the user worker may use the prefix "job". It returns the URL,
// and a client with that user's certificate.
func secureWeb(t *testing.T, certAuth bool) (string, *http.Client) {
	ca := testcert.New(t)
	server, worker := ca.Issue(t.TempDir(), "server", "127.0.0.1"), ca.Issue(t.TempDir(), "worker")
	cfg := NewTestConfig(filepath.Join(t.TempDir(), "data"))
	cfg.BcryptCost, cfg.HTTPCertAuth, cfg.ListenClientURLs = 4, certAuth, []string{"https://127.0.0.1:0"}
	cfg.ClientTLS = TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true}
	n := ready(t, start(t, cfg))
	ctx, users := testContext(t), n.Client().Users()
	do := func(_ any, err error) { wantNoError(t, err, "set up the users") }
	do(users.Add(ctx, "root", "pw"))
	do(users.GrantRole(ctx, "root", "root"))
	do(users.AddWithoutPassword(ctx, "worker"))
	do(users.AddRole(ctx, "r"))
	do(users.Grant(ctx, "r", client.PermitReadWrite, "job", client.WithPrefix()))
	do(users.GrantRole(ctx, "worker", "r"))
	do(users.Enable(ctx))
	pair, err := tls.LoadX509KeyPair(worker.CertFile, worker.KeyFile)
	wantNoError(t, err, "read the certificate")
	text, err := os.ReadFile(ca.File)
	wantNoError(t, err, "read the authority")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}}}
	t.Cleanup(web.CloseIdleConnections)
	return n.ClientURLs()[0], web
}

func TestLoginsOverHTTP(t *testing.T) {
	const own, foreign = `{"name": "am9i", "lease": 7}`, `{"name": "eA==", "lease": 7}`
	for _, certAuth := range []bool{false, true} {
		url, web := secureWeb(t, certAuth)
		post := func(want int, path, body string, header http.Header) []byte {
			t.Helper()
			r, _ := http.NewRequestWithContext(testContext(t), http.MethodPost, url+path, strings.NewReader(body))
			r.Header = header
			resp, err := web.Do(r)
			wantNoError(t, err, path)
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			if resp.StatusCode != want {
				t.Errorf("flag %t, %s %s %v: %d %s, want %d", certAuth, path, body, header, resp.StatusCode, text, want)
			}
			return text
		}
		var login struct{ Token string }
		wantNoError(t, json.Unmarshal(post(200, "/v3/auth/authenticate", `{"name": "root", "password": "pw"}`, nil), &login), "log in")
		root := http.Header{"Authorization": {login.Token}}
		post(200, "/v3/lease/grant", `{"ID": 7, "TTL": 600}`, root)
		post(401, "/v3/lock/lock", own, http.Header{"Authorization": {"wrong"}})
		post(403, "/v3/lock/lock", own, http.Header{"Origin": {"https://example.com"}})
		if certAuth {
			post(403, "/v3/lock/lock", foreign, nil)
			post(200, "/v3/lock/lock", own, nil)
			post(200, "/v3/election/campaign", `{"name": "am9icw==", "lease": 7}`, nil)
			watchBySocket(t, url, web)
		} else {
			post(400, "/v3/lock/lock", own, nil)
		}
		post(200, "/v3/lock/lock", foreign, root)
	}
}

func watchBySocket(t *testing.T, url string, web *http.Client) {
	ctx := testContext(t)
	fips140.WithoutEnforcement(func() { // only for this end
		page := http.Header{"Origin": {"https://example.com"}}
		if _, _, err := websocket.Dial(ctx, url+"/v3/watch", &websocket.DialOptions{HTTPClient: web, HTTPHeader: page}); err == nil {
			t.Error("a page of another origin can use the certificate")
		}
		conn, _, err := websocket.Dial(ctx, url+"/v3/watch", &websocket.DialOptions{HTTPClient: web})
		wantNoError(t, err, "open a WebSocket")
		defer conn.CloseNow()
		wantNoError(t, conn.Write(ctx, websocket.MessageText, []byte(`{"create_request": {"key": "am9i"}}`)), "watch")
		if _, got, err := conn.Read(ctx); !strings.Contains(string(got), `"created"`) || strings.Contains(string(got), "canceled") {
			t.Errorf("watch: %s, %v", got, err)
		}
	})
}

// Those tests derive ids, and use TLS, a secret, passwords, tokens and a WebSocket.
func TestStrictFIPSMode(t *testing.T) {
	testenv.SkipLong(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^(TestLoginsOverHTTP|TestSecretInMemory)$", "-test.v")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("%v\n%s", err, out)
	}
}
