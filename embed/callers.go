package embed

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/secret"
)

// callerObserver notes the certificates of clients. It is a transport.Issuer, because a listener shows each open
// connection to its issuer every few seconds. It leaves all decisions to the issuer of the secret.
type callerObserver struct {
	callers *transport.CallerCerts
	secret  transport.Issuer // nil without a secret
}

// Configure implements transport.Issuer.
func (o callerObserver) Configure(cfg *tls.Config) {
	if o.secret != nil {
		o.secret.Configure(cfg)
	}
}

// Check implements transport.Issuer.
func (o callerObserver) Check(chains [][]*x509.Certificate) error {
	if _, isCredentials := secret.Verified(chains); !isCredentials {
		o.callers.Note(chains, time.Now())
	}
	if o.secret != nil {
		return o.secret.Check(chains)
	}
	return nil
}

// Explain implements transport.Issuer.
func (o callerObserver) Explain(serverName string, err error) error {
	if o.secret != nil {
		return o.secret.Explain(serverName, err)
	}
	return err
}
