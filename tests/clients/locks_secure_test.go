package clients

// This file runs the examples for Node.js, Python and Java with passwords and certificates.

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// expectError checks that the process fails with a message that matches a pattern.
func (h *holder) expectError(pattern string) {
	h.t.Helper()
	if code := h.wait(); code != 1 || !regexp.MustCompile("(?is)"+pattern).Match(h.output.Bytes()) {
		h.t.Errorf("exit code %d, want 1 and %q:\n%s", code, pattern, h.output)
	}
}

// runsUntil waits for a condition, and fails the test if the process ends first.
func (h *holder) runsUntil(check func() error) {
	h.t.Helper()
	cluster.Eventually(h.t, limit, func() error {
		select {
		case <-h.ended:
			h.t.Fatalf("the process has ended:\n%s", h.output)
		default:
		}
		return check()
	})
}

// keepsWriting waits for a write that begins after this call.
func (h *holder) keepsWriting() {
	h.t.Helper()
	h.runsUntil(h.hasWritten(len(h.tokens()) + 2))
}

// One process outlasts the end of its token and of its member, but not that of its password.
func examplesLogIn(t *testing.T) {
	const password = `a:"b\ 'c%s$1`
	c := cluster.New(t, 3, "--unsafe-no-fsync", "--bcrypt-cost=4")
	c.AwaitLevel(t)
	leader := slices.Index(c.Members, c.Leader(t))
	killed, s := (leader+1)%3, newStore(t, c)
	s.must(s.UserAdd(s.ctx(), "root", "root"))
	s.must(s.UserGrantRole(s.ctx(), "root", "root"))
	s.must(s.AuthEnable(s.ctx()))
	root, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(leader), Username: "root", Password: "root", Logger: zap.NewNop()})
	s.must(root, err)
	defer root.Close()

	cases := newLockCases(t)
	cases.runPortable("password", func(h *holder, awaitFaults func()) {
		h.Client, h.env = root, append(exampleEnv(c.Endpoints(killed, leader)...), "COORDD_USER="+h.name+":"+password)
		h.must(h.UserAdd(h.ctx(), h.name, password))
		h.must(h.UserGrantRole(h.ctx(), h.name, "root"))
		h.start()
		h.runsUntil(h.hasWritten(1))
		h.must(h.UserChangePassword(h.ctx(), h.name, password)) // ends the token
		h.keepsWriting()
		awaitFaults()
		h.keepsWriting()
		h.must(h.UserChangePassword(h.ctx(), h.name, "other"))
		h.expectError("invalid user ID or password: check COORDD_USER")
	})
	cases.finish(c.Members[killed].Kill)
}

// Authentication is off at first. Then a renewal, whose errors have another form, needs a token.
func examplesLogInForRenewals(t *testing.T) {
	eachPortable(t, shortTTL, func(t *testing.T, h *holder) {
		var enabled, renewed atomic.Bool
		var refused sync.Map
		ca := testcert.New(t)
		member := secureMock(t, ca, tls.NoClientCert, func(w http.ResponseWriter, r *http.Request, body string) bool {
			switch {
			case strings.Contains(body, `"sesame"`) && !enabled.Swap(false):
				http.Error(w, `{"message":"etcdserver: authentication is not enabled"}`, http.StatusBadRequest)
			case r.URL.Path == "/v3/lease/keepalive" && r.Header.Get("Authorization") == "":
				enabled.Store(true)
				refused.Store(r.Header.Get("Idempotency-Key"), nil)
				http.Error(w, `{"error":{"code":3,"message":"etcdserver: user name is empty"}}`, http.StatusBadRequest)
			default:
				if _, again := refused.Load(r.Header.Get("Idempotency-Key")); again {
					renewed.Store(true)
				}
				return false
			}
			return true
		})
		h.env = append(exampleEnv(member), "COORDD_CACERT="+ca.File, "COORDD_USER=app", "COORDD_PASSWORD=sesame")
		h.startUntilSet(&renewed)
	})
}

// secureMock is like mockMember with TLS for 127.0.0.1. It returns an address without a scheme.
func secureMock(t *testing.T, ca *testcert.Authority, clients tls.ClientAuthType, answer func(http.ResponseWriter, *http.Request, string) bool) string {
	files := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	cert, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	s := newMock(t, answer)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: clients}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	return s.Listener.Addr().String()
}

// issue returns a new folder with credentials, whose key is in PKCS #8.
func (h *holder) issue(ca *testcert.Authority, user string) string {
	dir := h.t.TempDir()
	ca.Trust(filepath.Join(dir, "ca.pem"))
	files := ca.Issue(dir, user)
	cert, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	h.must(nil, err)
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	h.must(nil, err)
	h.must(nil, os.WriteFile(files.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	return dir
}

// The old certificate serves until both new files have arrived.
func examplesFollowTheirFiles(t *testing.T) {
	eachPortable(t, longTTL, func(t *testing.T, h *holder) {
		ca, writers := testcert.New(t), make(chan string)
		member := secureMock(t, ca, tls.RequireAnyClientCert, func(_ http.ResponseWriter, r *http.Request, _ string) bool {
			if r.URL.Path == "/v3/kv/txn" {
				select {
				case writers <- r.TLS.PeerCertificates[0].Subject.CommonName:
				case <-r.Context().Done():
				}
			}
			return false
		})
		awaitWrite := func(want string) {
			for user := ""; user != want; {
				select {
				case user = <-writers:
				case <-h.ended:
					t.Fatalf("no write with the %s certificate:\n%s", want, h.output)
				}
			}
		}
		dir, renewed := h.issue(ca, "old"), h.issue(ca, "new")
		h.env = append(exampleEnv(member), "COORDD_CACERT="+ca.File, "COORDD_CERT="+dir+"/cert.pem", "COORDD_KEY="+dir+"/key.pem")
		h.start()
		awaitWrite("old")
		h.must(nil, os.Rename(renewed+"/cert.pem", dir+"/cert.pem"))
		awaitWrite("old")
		h.must(nil, os.Rename(renewed+"/key.pem", dir+"/key.pem"))
		awaitWrite("new")
	})
}

// With unsafe or incomplete settings, the examples send no request, and end long before their TTL.
func examplesRefuseSettings(t *testing.T) {
	never := func(_ http.ResponseWriter, r *http.Request, _ string) bool {
		t.Errorf("%s has sent a request for %s", r.UserAgent(), r.URL)
		return true
	}
	ca, cases := testcert.New(t), newLockCases(t)
	plain, secure := mockMember(t, never), secureMock(t, ca, tls.NoClientCert, never)
	redirect := mockMember(t, func(w http.ResponseWriter, r *http.Request, _ string) bool {
		http.Redirect(w, r, plain, http.StatusTemporaryRedirect)
		return true
	})
	trust := "COORDD_CACERT=" + ca.File
	for name, c := range map[string]struct{ endpoint, setting, want string }{
		"no-scheme":  {strings.TrimPrefix(plain, "http://"), "COORDD_CACERT=", `or http://127\S+ to send the password unencrypted`},
		"plain":      {plain, trust, `\d is unencrypted, but there are files for TLS`},
		"redirect":   {redirect, "COORDD_CACERT=", "status 307"},
		"no-files":   {secure, "COORDD_CREDENTIALS=" + t.TempDir(), `cannot use \S+/ca.pem`},
		"empty-ca":   {secure, "COORDD_CACERT=" + os.DevNull, "cannot use " + os.DevNull},
		"no-key":     {secure, "COORDD_CERT=" + ca.File, "set both COORDD_CERT and COORDD_KEY"},
		"other-ca":   {secure, "COORDD_CACERT=" + testcert.New(t).File, "TLS fails with all members.*https://.*(verify|signature|PKIX)"},
		"other-name": {strings.Replace(secure, "127.0.0.1", "localhost", 1), trust, "TLS fails with all members.*https://.*match"},
	} {
		cases.runPortable(name, func(h *holder, _ func()) {
			h.env = append(exampleEnv(c.endpoint), "COORDD_USER=app:sesame", c.setting)
			if c.endpoint == redirect { // a proxy must not get the password either
				h.env = append(h.env, "no_proxy=", "NO_PROXY=", "http_proxy="+plain)
			}
			h.start()
			if h.expectError(c.want); strings.Contains(h.output.String(), "sesame") {
				h.t.Errorf("the output has the password:\n%s", h.output)
			}
		})
	}
	cases.finish()
}
