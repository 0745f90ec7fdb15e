// Package testcert issues TLS certificates for tests.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// Authority is a certificate authority.
type Authority struct {
	File     string             // its certificate
	Validity time.Duration      // remaining validity of the certificates that Issue makes
	Usages   []x509.ExtKeyUsage // extended key usages of those certificates
	t        testing.TB
	cert     *x509.Certificate
	key      *ecdsa.PrivateKey
	last     int64 // the last serial number
}

// Pair is a certificate with its key.
type Pair struct {
	CertFile, KeyFile string
	Serial            *big.Int
}

// New returns a new authority, whose certificate is in a file of its own.
func New(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{
		t:        t,
		File:     filepath.Join(t.TempDir(), "ca.pem"),
		Validity: 24 * time.Hour,
		Usages:   []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		last:     1,
	}
	a.key = newKey(t)
	tmpl := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test authority " + a.File},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, tmpl, tmpl, &a.key.PublicKey, a.key))(t)
	a.cert = must.Get(x509.ParseCertificate(der))(t)
	a.Trust(a.File)
	return a
}

// Issue writes a certificate for the hosts, cert.pem, and its key, key.pem, into dir. It replaces
// existing files with renames.
func (a *Authority) Issue(dir, commonName string, hosts ...string) Pair {
	a.t.Helper()
	a.last++
	key := newKey(a.t)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(a.last),
		Subject:      pkix.Name{CommonName: commonName},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(a.Validity),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  a.Usages,
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, h)
		}
	}
	p := Pair{filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), c.SerialNumber}
	write(a.t, p.CertFile, "CERTIFICATE", must.Get(x509.CreateCertificate(rand.Reader, c, a.cert, &key.PublicKey, a.key))(a.t))
	write(a.t, p.KeyFile, "EC PRIVATE KEY", must.Get(x509.MarshalECPrivateKey(key))(a.t))
	return p
}

// Trust writes the certificates of this authority and of others to a file.
func (a *Authority) Trust(file string, others ...*Authority) {
	a.t.Helper()
	all := [][]byte{a.cert.Raw}
	for _, o := range others {
		all = append(all, o.cert.Raw)
	}
	write(a.t, file, "CERTIFICATE", all...)
}

// Revoke writes a revocation list with the serial numbers to a file.
func (a *Authority) Revoke(file string, serials ...*big.Int) {
	a.t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{
			SerialNumber:   s,
			RevocationTime: time.Now(),
		})
	}
	write(a.t, file, "X509 CRL", must.Get(x509.CreateRevocationList(rand.Reader, list, a.cert, a.key))(a.t))
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	return must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
}

// write replaces a file by one with the PEM blocks.
func write(t testing.TB, file, kind string, blocks ...[]byte) {
	t.Helper()
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	if err := os.WriteFile(file+".part", text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(file+".part", file); err != nil {
		t.Fatal(err)
	}
}
