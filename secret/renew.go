package secret

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// ServerSecret returns the id of the secret that the certificate of a client port, or its authority,
// names as its issuer. It returns "" for all other certificates, and verifies nothing.
func ServerSecret(cert *x509.Certificate) string {
	if p, id := origin(cert.Issuer); p == forServers {
		return id
	}
	return ""
}

// keepKey returns a pair with the key of old, and with a certificate that states the same as that of
// issued, which the set has issued. If old is no usable pair, or is of another secret, it returns issued. So a
// change of the secret ends a key that has leaked.
func (s *Set) keepKey(issued, old Pair) (Pair, error) {
	before, err := tls.X509KeyPair(old.Cert, old.Key)
	if err != nil {
		return issued, nil
	}
	next, err := tls.X509KeyPair(issued.Cert, issued.Key)
	if err != nil {
		return Pair{}, err
	}
	p, id := origin(next.Leaf.Issuer)
	var a *authority
	if o := s.find(id); o != nil {
		a = o.authorities[p]
	}
	if a == nil || next.Leaf.CheckSignatureFrom(a.cert) != nil {
		return Pair{}, errors.New("another secret has issued the certificate")
	}
	if _, was := origin(before.Leaf.Issuer); was != id {
		return issued, nil
	}
	der, err := x509.CreateCertificate(rand.Reader, next.Leaf, a.cert, before.Leaf.PublicKey, a.key)
	return Pair{toPEM("CERTIFICATE", der), old.Key}, err
}
