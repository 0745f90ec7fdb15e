package secret

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/syserr"
)

// Dialer is the transport.Issuer with which a holder of the secret connects to a port of a member. On
// ClientPort, it is the user root. If it also has a CA file, it compares host names as usual, and can
// reach members that have no secret yet.
type Dialer struct {
	Source *Source
	Port   Port
}

// Configure implements transport.Issuer.
func (d *Dialer) Configure(cfg *tls.Config) {
	set, fromFile := d.Source.Set(), cfg.GetClientCertificate
	if cfg.RootCAs == nil {
		cfg.ServerName = set.oldest().id + memberDomain
	}
	cfg.RootCAs = set.addTo(cfg.RootCAs, d.Port.servers)
	subject := memberSubject
	if d.Port == ClientPort {
		subject = Claim{Kind: KindHolder, User: "root"}.subject()
	}
	cfg.GetClientCertificate = func(request *tls.CertificateRequestInfo) (cert *tls.Certificate, err error) {
		for _, s := range slices.Backward(set.secrets) {
			if cert, err = s.authorities[d.Port.clients].own(subject); err != nil || request.SupportsCertificate(cert) == nil {
				return cert, err
			}
		}
		if fromFile != nil {
			return fromFile(request)
		}
		return cert, nil // so that the server can log whom it refuses
	}
}

// Check implements transport.Issuer.
func (d *Dialer) Check(chains [][]*x509.Certificate) error { return d.Source.checkIssuer(chains) }

// Explain implements transport.Issuer.
func (d *Dialer) Explain(serverName string, err error) error {
	set := d.Source.set.Load()
	p, id := refusedOrigin(err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	// Without a route for a name, a load balancer ends the handshake, or presents a certificate of its own.
	ended := errors.Is(err, io.EOF) || syserr.Is(err, syscall.ECONNRESET) || isAlert(err)
	if d.Port == ClientPort && strings.HasSuffix(serverName, memberDomain) && (ended || unverified && p == "") {
		err = fmt.Errorf("%w (if a load balancer routes by server name, add --cacert with the %s of any credentials: "+
			"--secret-file alone does not send the host's name)", err, CAFile)
	}
	switch {
	case p != "" && set.find(id) == nil:
		return set.differs(id, err)
	case p != "" && p != d.Port.servers:
		return fmt.Errorf("this is not the port for %s; by default, clients use 2379 and members 2380: %w", d.Port.clients, err)
	case strings.HasSuffix(serverName, memberDomain) && (plain || unverified && p == ""):
		return advice.Errorf(advice.SecretsDiffer,
			"the other end has no secret: check its address, and that it runs with --secret-file: %w", err)
	}
	return err
}
