package embed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
)

// Contradictory settings for TLS are errors that name the flags and say what to do.
func TestTLSSettings(t *testing.T) {
	const http, https = " --listen-client-urls http://127.0.0.1:1 --advertise-client-urls http://127.0.0.1:1", " --listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://127.0.0.1:1"
	const peers = " --listen-peer-urls https://127.0.0.1:2 --initial-advertise-peer-urls https://127.0.0.1:2 --initial-cluster default=https://127.0.0.1:2"
	for args, want := range map[string]string{
		https:                                    "must be provided for client url",
		peers:                                    "must be provided for peer url",
		"--cert-file x" + https:                  "--key-file is \"\": a certificate needs its key",
		"--peer-key-file x" + peers:              "--peer-cert-file is \"\"",
		"--auto-tls --client-key-file x" + https: "--client-cert-file is \"\"",
		"--client-cert-auth" + http:              "--client-cert-auth and the other rules for client certificates protect nothing",
		"--peer-crl-file x" + http:               "--peer-client-cert-auth and the other rules for peer certificates protect nothing",
		"--peer-auto-tls --peer-client-cert-auth" + peers:                                                      "members cannot check each other's generated certificates",
		"--peer-cert-file x --peer-key-file x --peer-cert-allowed-cn a --peer-cert-allowed-hostname b" + peers: "exclude each other",
		"--auto-tls --client-cert-auth" + https:                                                                "set --trusted-ca-file",
		"--peer-cert-file x --peer-key-file x --peer-cert-allowed-cn a" + peers:                                "set --peer-trusted-ca-file",
		"--auto-tls --self-signed-cert-validity 0" + https:                                                     "--self-signed-cert-validity is 0",
		"--auto-tls --tls-min-version TLS1.3 --cipher-suites TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256" + https:  "--cipher-suites has no effect with TLS 1.3",
	} {
		if _, err := load(t, strings.Fields(args), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
	for args, warning := range map[string]string{
		"--auto-tls" + https:                            "",
		"--auto-tls" + http:                             "http://127.0.0.1:1 has no TLS",
		"--auto-tls --cert-file x --key-file y" + https: "--auto-tls has no effect",
		"--peer-auto-tls --listen-peer-urls https://127.0.0.1:1 --initial-advertise-peer-urls http://127.0.0.1:1": "advertises http://127.0.0.1:1, but listens only with TLS",
	} {
		l, err := load(t, strings.Fields(args), nil)
		if err != nil {
			t.Errorf("%s: %v", args, err)
			continue
		}
		if got := l.Config.tlsWarnings(); (got == nil) != (warning == "") || !strings.Contains(fmt.Sprint(got), warning) {
			t.Errorf("%s: warnings %q, want %q", args, got, warning)
		}
	}
}

// A missing or invalid file is an error of Start that names the file.
func TestTLSFileErrors(t *testing.T) {
	dir := t.TempDir()
	pair := testcert.New(t).Issue(dir, "server", "127.0.0.1")
	junk := filepath.Join(dir, "junk.pem")
	wantNoError(t, os.WriteFile(junk, []byte("junk"), 0o600), "write a file")
	for name, change := range map[string]func(*TLSOptions){
		"missing.pem": func(o *TLSOptions) { o.KeyFile = filepath.Join(dir, "missing.pem") },
		"junk.pem":    func(o *TLSOptions) { o.TrustedCAFile = junk },
		"key.pem":     func(o *TLSOptions) { o.CertFile = o.KeyFile },
	} {
		cfg := NewTestConfig(t.TempDir())
		cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
		cfg.ClientTLS.CertFile, cfg.ClientTLS.KeyFile = pair.CertFile, pair.KeyFile
		change(&cfg.ClientTLS)
		n, err := Start(testContext(t), cfg)
		wantNoError(t, n.Close(), "close")
		_, ofFile := errors.AsType[*transport.FileError](err)
		if !ofFile || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// refusals receives the log entries about refused clients.
type refusals chan string

func (r refusals) Write(entry []byte) (int, error) {
	if bytes.Contains(entry, []byte("rejected connection on client endpoint")) {
		select {
		case r <- string(entry):
		default: // nobody reads so many
		}
	}
	return len(entry), nil
}

// One URL serves gRPC and HTTP to clients with a trusted certificate, and no others. The log has the
// reason of each refusal.
func TestNodeWithTLS(t *testing.T) {
	ca := testcert.New(t)
	server, me := ca.Issue(t.TempDir(), "server", "127.0.0.1", "localhost"), ca.Issue(t.TempDir(), "me")
	dir, err := os.MkdirTemp("", "tls") // the name of a socket must be short
	wantNoError(t, err, "make a folder")
	defer os.RemoveAll(dir)
	refusals := make(refusals, 100)
	cfg := NewTestConfig(t.TempDir())
	cfg.Logger = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(refusals), zap.InfoLevel))
	cfg.ListenClientURLs = []string{"https://127.0.0.1:0", "unixs://" + filepath.Join(dir, "s")}
	cfg.ClientTLS = TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true}
	n := ready(t, start(t, cfg))
	files := transport.TLSOptions{TrustedCAFile: ca.File, CertFile: me.CertFile, KeyFile: me.KeyFile}
	for _, u := range n.ClientURLs() {
		c, err := client.New([]string{u}, client.WithTLSFiles(files))
		wantNoError(t, err, u)
		if _, err := c.Put(testContext(t), "k", "v"); err != nil {
			t.Errorf("%s: %v", u, err)
		}
		wantNoError(t, c.Close(), "close")
	}
	secure, err := files.Client()
	wantNoError(t, err, "read the files of the client")
	get := func(url string) error {
		tr := &http.Transport{DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return secure.Handshake(ctx, conn, "127.0.0.1")
		}}
		defer tr.CloseIdleConnections()
		r, err := (&http.Client{Transport: tr}).Get(url + "/health")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return errors.New(r.Status)
		}
		return nil
	}
	wantNoError(t, get(n.ClientURLs()[0]), "GET /health")

	for reason, files := range map[string]transport.TLSOptions{
		"client didn't provide a certificate": {TrustedCAFile: ca.File},
		"the client refuses this server":      {TrustedCAFile: testcert.New(t).File, CertFile: me.CertFile, KeyFile: me.KeyFile},
	} {
		c, err := client.New(n.ClientURLs()[:1], client.WithTLSFiles(files))
		wantNoError(t, err, "make a client")
		ctx, cancel := context.WithCancel(testContext(t))
		done := make(chan error)
		go func() { _, err := c.Get(ctx, "k"); done <- err }()
		for !strings.Contains(<-refusals, reason) {
		}
		cancel()
		if err := <-done; err == nil {
			t.Errorf("a client was served in spite of: %s", reason)
		}
		wantNoError(t, c.Close(), "close")
	}
}

// The log warns of certificates that expire soon, and a metric has the time at which they do.
func TestCertificateExpiry(t *testing.T) {
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs, cfg.ListenPeerURLs = []string{"https://127.0.0.1:0"}, []string{"https://127.0.0.1:0"}
	cfg.ClientTLS = TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File}
	cfg.PeerTLS = cfg.ClientTLS
	other := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	cfg.PeerTLS.ClientCertFile, cfg.PeerTLS.ClientKeyFile = other.CertFile, other.KeyFile
	registry := prometheus.NewRegistry()
	cfg.Registerer = registry
	n := start(t, cfg)
	families, err := registry.Gather()
	wantNoError(t, err, "gather metrics")
	got := map[string]bool{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "coordd_tls_certificate_expiry_timestamp_seconds" {
				got[m.GetLabel()[0].GetValue()] = time.Until(time.Unix(int64(m.GetGauge().GetValue()), 0)) > 0
			}
		}
	}
	if want := map[string]bool{"clients": true, "members": true, "outgoing": true, "ca": true}; !maps.Equal(got, want) {
		t.Errorf("metrics %v, want %v", got, want)
	}
	for before, want := range map[time.Duration]int{31 * 24 * time.Hour: 0, 29 * 24 * time.Hour: 4, -time.Hour: 4} {
		core, logs := observer.New(zap.WarnLevel)
		n.tls.warnOfExpiry(n.tls.clients.Certificate().NotAfter.Add(-before), zap.New(core))
		if logs.Len() != want {
			t.Errorf("%d warnings %v before the end, want %d", logs.Len(), before, want)
		}
	}
}

// A member warns at once when a certificate that expires soon replaces another one.
func TestExpiryOfReplacement(t *testing.T) {
	ca := testcert.New(t)
	ca.Validity = 365 * 24 * time.Hour
	dir := t.TempDir()
	pair := ca.Issue(dir, "server", "127.0.0.1")
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
	cfg.ClientTLS = TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile}
	warnings := make(chan struct{}, 100)
	core, _ := observer.New(zap.WarnLevel)
	cfg.Logger = zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if strings.Contains(e.Message, "a certificate expires soon") {
			warnings <- struct{}{}
		}
		return nil
	}))
	n := start(t, cfg)
	if len(warnings) > 0 {
		t.Error("a warning about a certificate that is valid for a year")
	}
	ca.Validity = time.Hour
	ca.Issue(dir, "server", "127.0.0.1")
	// A new connection lets the member read the files.
	c, err := client.New(n.ClientURLs()[:1], client.WithTLSFiles(transport.TLSOptions{TrustedCAFile: ca.File}))
	wantNoError(t, err, "make a client")
	defer c.Close()
	_, err = c.Get(testContext(t), "k")
	wantNoError(t, err, "get")
	<-warnings
}
