package target

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// CA is a certificate authority made for one test.
type CA struct {
	t    testing.TB
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	n    int64
	File string // its certificate, PEM
}

// Pair is a certificate with its key, as files and in memory.
type Pair struct {
	CertFile, KeyFile string
	TLS               tls.Certificate
	Serial            *big.Int
}

// NewCA makes a certificate authority.
func NewCA(t testing.TB) *CA {
	t.Helper()
	ca := &CA{t: t, dir: t.TempDir(), n: 1}
	ca.key = newKey(t)
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "conformance CA"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &ca.key.PublicKey, ca.key)
	if err != nil {
		t.Fatal(err)
	}
	if ca.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	ca.File = filepath.Join(ca.dir, "ca.pem")
	writePEM(t, ca.File, "CERTIFICATE", der)
	return ca
}

// Issue makes a certificate for 127.0.0.1 and localhost, good for servers and
// clients, whose subject has the given common name (which may be empty).
func (ca *CA) Issue(cn string) Pair { return ca.IssueFor(cn, "localhost") }

// IssueFor is Issue with a DNS name in place of localhost.
func (ca *CA) IssueFor(cn, dns string) Pair {
	ca.t.Helper()
	ca.n++
	key := newKey(ca.t)
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(ca.n), Subject: pkix.Name{CommonName: cn, Organization: []string{"conformance"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:    []string{dns}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, ca.cert, &key.PublicKey, ca.key)
	if err != nil {
		ca.t.Fatal(err)
	}
	base := filepath.Join(ca.dir, "cert"+tmpl.SerialNumber.String())
	p := Pair{CertFile: base + ".pem", KeyFile: base + "-key.pem", Serial: tmpl.SerialNumber}
	writePEM(ca.t, p.CertFile, "CERTIFICATE", der)
	kd, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		ca.t.Fatal(err)
	}
	writePEM(ca.t, p.KeyFile, "EC PRIVATE KEY", kd)
	if p.TLS, err = tls.LoadX509KeyPair(p.CertFile, p.KeyFile); err != nil {
		ca.t.Fatal(err)
	}
	return p
}

// CRL writes a revocation list (DER) that names the given certificates.
func (ca *CA) CRL(revoked ...Pair) string {
	ca.t.Helper()
	l := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour)}
	for _, p := range revoked {
		l.RevokedCertificateEntries = append(l.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: p.Serial, RevocationTime: time.Now().Add(-time.Minute)})
	}
	der, err := x509.CreateRevocationList(rand.Reader, l, ca.cert, ca.key)
	if err != nil {
		ca.t.Fatal(err)
	}
	f := filepath.Join(ca.dir, "crl.der")
	if err := os.WriteFile(f, der, 0o600); err != nil {
		ca.t.Fatal(err)
	}
	return f
}

// Config is a client's TLS configuration that trusts the authority and shows
// the given certificates.
func (ca *CA) Config(show ...Pair) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(ca.cert)
	c := &tls.Config{RootCAs: pool}
	for _, p := range show {
		c.Certificates = append(c.Certificates, p.TLS)
	}
	return c
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func writePEM(t testing.TB, file, kind string, der []byte) {
	b := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TLS is an option that makes the client speak TLS with the configuration.
func TLS(cfg *tls.Config) func(*clientv3.Config) {
	return func(c *clientv3.Config) { c.TLS = cfg }
}

// StartTLS starts n members, with https for the client URLs where client is
// true and for the peer URLs where peer is true. It waits until each member
// answers a linearizable read sent with cfg (which may be nil for http).
func StartTLS(t testing.TB, n int, client, peer bool, cfg *tls.Config, flags ...string) *Cluster {
	t.Helper()
	c := PrepareTLS(t, n, client, peer, flags...)
	for _, m := range c.Members {
		m.Start()
	}
	for _, m := range c.Members {
		m.WaitReadyTLS(cfg)
	}
	return c
}

// PrepareTLS is like StartTLS, but does not start the members.
func PrepareTLS(t testing.TB, n int, client, peer bool, flags ...string) *Cluster {
	t.Helper()
	return prepare(t, n, func(m *Member) {
		if client {
			m.ClientURL = strings.Replace(m.ClientURL, "http:", "https:", 1)
		}
		if peer {
			m.PeerURL = strings.Replace(m.PeerURL, "http:", "https:", 1)
		}
	}, flags)
}

// WaitReadyTLS waits until the member answers a linearizable read over TLS.
func (m *Member) WaitReadyTLS(cfg *tls.Config) {
	m.t.Helper()
	var opts []func(*clientv3.Config)
	if cfg != nil {
		opts = append(opts, TLS(cfg))
	}
	cli := m.Client(opts...)
	defer cli.Close()
	Eventually(m.t, 20*time.Second, m.Name+" ready", func() error {
		ctx, cancel := timeout(time.Second)
		defer cancel()
		_, err := cli.Get(ctx, "ready")
		if err != nil && strings.Contains(err.Error(), "user name is empty") {
			return nil
		}
		return err
	})
}
