package testcert

import (
	"crypto/rand"
	"crypto/x509"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// Extend sets the remaining validity of the authority itself, and writes its file again.
func (a *Authority) Extend(validity time.Duration) {
	a.t.Helper()
	tmpl := *a.cert
	tmpl.NotAfter = time.Now().Add(validity)
	der := must.Get(x509.CreateCertificate(rand.Reader, &tmpl, &tmpl, &a.key.PublicKey, a.key))(a.t)
	a.cert = must.Get(x509.ParseCertificate(der))(a.t)
	a.Trust(a.File)
}
