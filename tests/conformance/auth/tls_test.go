package auth

import (
	"crypto/tls"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// try makes one read over TLS with the configuration.
func try(t testing.TB, m *target.Member, cfg *tls.Config) error {
	t.Helper()
	return get(target.Ctx(t, 3*time.Second), target.APIOn(m.ConnTLS(cfg)), "k", "")
}

// One TLS port serves gRPC and HTTP, refuses plain connections and is not trusted by a client that
// trusts another authority.
func TestClientTLSServesGRPCAndHTTP(t *testing.T) {
	ca, other := target.NewCA(t), target.NewCA(t)
	srv := ca.Issue("server")
	c := target.StartTLS(t, 1, true, false, ca.Config(), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile)
	m := c.Members[0]
	cli := m.Client(target.TLS(ca.Config()))
	if _, err := cli.Put(ctx(t), "k", "1"); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/health", "/version", "/metrics", "/readyz"} {
		r, err := target.Request(ca.Config(), "GET", m.ClientURL+path, "")
		if err != nil || r.Code != 200 {
			t.Errorf("%s: %v %v", path, r, err)
		}
	}
	r, err := target.Request(ca.Config(), "POST", m.ClientURL+"/v3/kv/range", `{"key":"aw=="}`)
	var v struct{ Kvs []struct{ Value string } }
	if err != nil || json.Unmarshal([]byte(r.Body), &v) != nil || len(v.Kvs) != 1 || v.Kvs[0].Value != "MQ==" {
		t.Errorf("gateway: %v %v", r, err)
	}
	if err := try(t, m, other.Config()); err == nil {
		t.Error("a client that trusts another authority was served")
	}
	plain := strings.Replace(m.ClientURL, "https:", "http:", 1)
	if r, err := target.Request(nil, "GET", plain+"/health", ""); err == nil && r.Code == 200 {
		t.Errorf("plain HTTP was served: %v", r)
	}
	r1, err := target.Request(ca.Config(), "GET", m.ClientURL+"/nothing", "")
	if err != nil || r1.Code != 404 {
		t.Errorf("unknown path: %v %v", r1, err)
	}
}

// With client-cert-auth a client needs a certificate of the trusted authority, for gRPC and for
// HTTP.
func TestClientCertificateRequired(t *testing.T) {
	ca, other := target.NewCA(t), target.NewCA(t)
	srv, good, revoked, foreign := ca.Issue("server"), ca.Issue(""), ca.Issue(""), other.Issue("")
	c := target.StartTLS(t, 1, true, false, ca.Config(good), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile,
		"--client-cert-auth", "--trusted-ca-file", ca.File, "--client-crl-file", ca.CRL(revoked))
	m := c.Members[0]
	if err := try(t, m, ca.Config(good)); err != nil {
		t.Errorf("good certificate: %v", err)
	}
	if r, err := target.Request(ca.Config(good), "GET", m.ClientURL+"/health", ""); err != nil || r.Code != 200 {
		t.Errorf("good certificate over HTTP: %v %v", r, err)
	}
	wrong := ca.Config()
	// Sent whatever authorities the server asks for.
	wrong.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &foreign.TLS, nil }
	for what, cfg := range map[string]*tls.Config{"no certificate": ca.Config(), "another authority's": wrong, "revoked": ca.Config(revoked)} {
		if err := try(t, m, cfg); err == nil {
			t.Errorf("%s: gRPC was served", what)
		}
		if r, err := target.Request(cfg, "GET", m.ClientURL+"/health", ""); err == nil {
			t.Errorf("%s: HTTP was served: %v", what, r)
		}
	}
}

// With an allowed host name only client certificates that hold the name are served.
func TestClientCertificateAllowedHostname(t *testing.T) {
	ca := target.NewCA(t)
	srv, good, bad := ca.Issue("server"), ca.IssueFor("", "ok.example.com"), ca.IssueFor("", "no.example.com")
	c := target.StartTLS(t, 1, true, false, ca.Config(good), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile,
		"--client-cert-auth", "--trusted-ca-file", ca.File, "--client-cert-allowed-hostname", "ok.example.com")
	if err := try(t, c.Members[0], ca.Config(bad)); err == nil {
		t.Error("a certificate with another host name was served")
	}
}

// With client-cert-auth the common name of the certificate is the user; a token takes precedence.
func TestCommonNameIsTheUser(t *testing.T) {
	ca := target.NewCA(t)
	srv, rootCert, alice, nobody, noName := ca.Issue("server"), ca.Issue("root"), ca.Issue("alice"), ca.Issue("nobody"), ca.Issue("")
	c := target.StartTLS(t, 1, true, false, ca.Config(rootCert), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile,
		"--client-cert-auth", "--trusted-ca-file", ca.File, "--bcrypt-cost", "4")
	m := c.Members[0]
	r := target.APIOn(m.ConnTLS(ca.Config(rootCert)))
	addUser(t, ctx(t), r, "alice", "pw", perm{both, "k", ""})
	addRoot(t, r)
	_, err := r.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	target.Must(t, err)
	if _, err := r.UserList(ctx(t), &pb.AuthUserListRequest{}); err != nil {
		t.Errorf("root by certificate: %v", err)
	}
	a := target.APIOn(m.ConnTLS(ca.Config(alice)))
	target.Must(t, put(ctx(t), a, "k"))
	target.WantStatus(t, "foreign key", put(ctx(t), a, "x"), codes.PermissionDenied, denied)
	n := target.APIOn(m.ConnTLS(ca.Config(nobody)))
	target.WantStatus(t, "certificate of no user", put(ctx(t), n, "k"), codes.PermissionDenied, denied)
	e := target.APIOn(m.ConnTLS(ca.Config(noName)))
	if err := put(ctx(t), e, "k"); err == nil {
		t.Error("a certificate without a name wrote a key")
	}
	target.Must(t, put(as(t, a, "root", "rootpw"), a, "x"))
	target.WantStatus(t, "bad token beside a good certificate", put(target.WithToken(ctx(t), "bad.1"), a, "k"), codes.Unauthenticated, badToken)

	// The gateway cannot pass a certificate's name on, and says so.
	h, err := target.Request(ca.Config(alice), "POST", m.ClientURL+"/v3/kv/range", `{"key":"aw=="}`)
	if err != nil || h.Code != 400 || !strings.Contains(h.Body, "CommonName of client sending a request against gateway will be ignored and not used as expected") {
		t.Errorf("gateway with a named certificate: %v %v", h, err)
	}
}

// Members that speak TLS with certificates of one authority form a cluster; one with a certificate
// of another stays out.
func TestPeerTLS(t *testing.T) {
	ca, other := target.NewCA(t), target.NewCA(t)
	peer, foreign := ca.Issue("peer"), other.Issue("peer")
	flags := func(p target.Pair, ca *target.CA) []string {
		return []string{"--peer-cert-file", p.CertFile, "--peer-key-file", p.KeyFile, "--peer-client-cert-auth", "--peer-trusted-ca-file", ca.File}
	}
	c := target.PrepareTLS(t, 3, false, true, flags(peer, ca)...)
	bad := c.Members[2]
	bad.SetFlag("--peer-cert-file", foreign.CertFile)
	bad.SetFlag("--peer-key-file", foreign.KeyFile)
	for _, m := range c.Members {
		m.Start()
	}
	c.Members[0].WaitReady()
	c.Members[1].WaitReady()
	target.Must(t, put(ctx(t), c.Members[0].API(), "k"))
	if err := get(target.Ctx(t, 2*time.Second), bad.API(), "k", ""); err == nil {
		t.Error("the member with another authority's certificate joined")
	}
	bad.Kill()
	bad.SetFlag("--peer-cert-file", peer.CertFile)
	bad.SetFlag("--peer-key-file", peer.KeyFile)
	bad.Start()
	bad.WaitReady()
	r, err := bad.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(r.Kvs) != 1 {
		t.Errorf("after it was given a good certificate: %v %v", r, err)
	}
}

// Client and peer TLS together make a working cluster of three.
func TestClientAndPeerTLSThreeMembers(t *testing.T) {
	ca := target.NewCA(t)
	p := ca.Issue("")
	c := target.StartTLS(t, 3, true, true, ca.Config(p),
		"--cert-file", p.CertFile, "--key-file", p.KeyFile, "--client-cert-auth", "--trusted-ca-file", ca.File,
		"--peer-cert-file", p.CertFile, "--peer-key-file", p.KeyFile, "--peer-client-cert-auth", "--peer-trusted-ca-file", ca.File)
	if _, err := c.Members[0].Client(target.TLS(ca.Config(p))).Put(ctx(t), "k", "1"); err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Members {
		r, err := m.Client(target.TLS(ca.Config(p))).Get(ctx(t), "k")
		if err != nil || len(r.Kvs) != 1 {
			t.Errorf("%s: %v %v", m.Name, r, err)
		}
	}
}

// An allowed common name of peers keeps others out even when the authority is the same.
func TestPeerAllowedCommonName(t *testing.T) {
	ca := target.NewCA(t)
	good, bad := ca.Issue("member"), ca.Issue("other")
	c := target.PrepareTLS(t, 3, false, true, "--peer-cert-file", good.CertFile, "--peer-key-file", good.KeyFile,
		"--peer-client-cert-auth", "--peer-trusted-ca-file", ca.File, "--peer-cert-allowed-cn", "member")
	out := c.Members[2]
	out.SetFlag("--peer-cert-file", bad.CertFile)
	out.SetFlag("--peer-key-file", bad.KeyFile)
	for _, m := range c.Members {
		m.Start()
	}
	c.Members[0].WaitReady()
	c.Members[1].WaitReady()
	if err := get(target.Ctx(t, 2*time.Second), out.API(), "k", ""); err == nil {
		t.Error("a peer with another common name joined")
	}
}

// With auto-tls the server makes its own certificates for clients and peers.
func TestAutoTLS(t *testing.T) {
	blind := &tls.Config{InsecureSkipVerify: true}
	c := target.StartTLS(t, 3, true, true, blind, "--auto-tls", "--peer-auto-tls")
	for _, m := range c.Members {
		if _, err := m.Client(target.TLS(blind)).Put(ctx(t), "k", m.Name); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
		if r, err := target.Request(blind, "GET", m.ClientURL+"/health", ""); err != nil || r.Code != 200 {
			t.Errorf("%s: %v %v", m.Name, r, err)
		}
	}
}

// The lowest TLS version and the cipher suites of a listener can be set.
func TestTLSVersionAndCiphers(t *testing.T) {
	ca := target.NewCA(t)
	srv := ca.Issue("server")
	limited := func(lo, hi uint16, suites ...uint16) *tls.Config {
		cfg := ca.Config()
		cfg.MinVersion, cfg.MaxVersion, cfg.CipherSuites = lo, hi, suites
		return cfg
	}
	t.Run("MinVersion", func(t *testing.T) {
		m := target.StartTLS(t, 1, true, false, ca.Config(), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile, "--tls-min-version", "TLS1.3").Members[0]
		if err := try(t, m, limited(tls.VersionTLS12, tls.VersionTLS12)); err == nil {
			t.Error("TLS 1.2 was served")
		}
	})
	t.Run("CipherSuites", func(t *testing.T) {
		m := target.StartTLS(t, 1, true, false, ca.Config(), "--cert-file", srv.CertFile, "--key-file", srv.KeyFile,
			"--tls-max-version", "TLS1.2", "--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256").Members[0]
		if err := try(t, m, limited(tls.VersionTLS12, tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256)); err != nil {
			t.Errorf("the named suite: %v", err)
		}
		if err := try(t, m, limited(tls.VersionTLS12, tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384)); err == nil {
			t.Error("another suite was served")
		}
		if err := try(t, m, limited(tls.VersionTLS13, 0)); err == nil {
			t.Error("TLS 1.3 was served")
		}
	})
}
