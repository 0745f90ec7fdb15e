package secret

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/advice"
)

// memberDomain follows the id of a secret in the server name that a [Dialer] asks for.
const memberDomain = ".member.coordd.invalid"

var memberSubject = pkix.Name{CommonName: "coordd member"}

// Port is one of the two ports of a member.
type Port struct{ servers, clients purpose }

// The ports for other members and for clients.
var (
	PeerPort   = Port{forMembers, forMembers}
	ClientPort = Port{forServers, forClients}
)

// Server is the transport.Issuer for a port of a member. If the port also has a certificate in a file,
// only dialers get one of the secret, and the rules for the files decide who needs a certificate.
type Server struct {
	Source *Source
	Port   Port
	// Hosts are the names and addresses of the certificate, besides the local address of a connection.
	Hosts []string
	// Gate decides about credentials. Only ClientPort needs it.
	Gate *Gate
}

// Configure implements transport.Issuer.
func (s *Server) Configure(cfg *tls.Config) {
	set := s.Source.Set()
	fromFile, verifyOthers := cfg.GetCertificate, cfg.VerifyConnection
	if len(cfg.CipherSuites) == 0 {
		cfg.CipherSuites = CipherSuites()
	}
	cfg.ClientCAs = set.addTo(cfg.ClientCAs, s.Port.clients)
	if fromFile == nil || s.Port == PeerPort {
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
	} else if cfg.ClientAuth == tls.NoClientCert {
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
	}
	cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if id, isDialer := strings.CutSuffix(hello.ServerName, memberDomain); isDialer {
			return cmp.Or(set.find(id), set.oldest()).authorities[s.Port.servers].own(memberSubject, "*"+memberDomain)
		}
		if fromFile != nil {
			return fromFile(hello)
		}
		return set.oldest().authorities[s.Port.servers].own(memberSubject, s.hostsAt(hello.Conn.LocalAddr())...)
	}
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		if issuedBy(state.VerifiedChains) == "" {
			return verifyOthers(state)
		}
		return s.admit(state.VerifiedChains, true)
	}
}

// CipherSuites returns the default for TLS 1.2 in a cluster with a secret: Go's suites without CBC.
func CipherSuites() (ids []uint16) {
	for _, suite := range tls.CipherSuites() {
		if !strings.Contains(suite.Name, "_CBC_") && slices.Contains(suite.SupportedVersions, tls.VersionTLS12) {
			ids = append(ids, suite.ID)
		}
	}
	return ids
}

func (s *Server) hostsAt(local net.Addr) []string {
	if tcp, ok := local.(*net.TCPAddr); ok && tcp.IP != nil && !slices.Contains(s.Hosts, tcp.IP.String()) {
		return append(slices.Clip(s.Hosts), tcp.IP.String())
	}
	return s.Hosts
}

// Check implements transport.Issuer.
func (s *Server) Check(chains [][]*x509.Certificate) error { return s.admit(chains, false) }

func (s *Server) admit(chains [][]*x509.Certificate, handshake bool) error {
	if err := s.Source.checkIssuer(chains); err != nil || issuedBy(chains) == "" {
		return err
	}
	if p, _ := origin(chains[0][1].Subject); p != s.Port.clients { // a CA file has added its authority
		return fmt.Errorf("the certificate is for %s, but this port is for %s", p, s.Port.clients)
	}
	if claim, isClient := Verified(chains); isClient {
		return s.Gate.admit(claim, handshake)
	}
	return nil
}

// Explain implements transport.Issuer.
func (s *Server) Explain(serverName string, err error) error {
	set := s.Source.set.Load()
	asked, isDialer := strings.CutSuffix(serverName, memberDomain)
	p, id := refusedOrigin(err)
	var claim Claim
	if p == forClients && s.Port == ClientPort {
		claim, _ = Stated(refusedCertificate(err))
		s.Gate.unverified(refusedCertificate(err), set)
	}
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	lacks := plain || isAlert(err) || strings.Contains(err.Error(), "didn't provide a certificate")
	switch {
	case isDialer && isID(asked) && set.find(asked) == nil && lacks:
		return set.differs(asked, err)
	case p != "" && p != s.Port.clients:
		return fmt.Errorf("the certificate is not for %s, whom this port serves: %w", s.Port.clients, err)
	case claim.User != "" && set.find(id) == nil:
		return fmt.Errorf("the certificate was issued with the secret %s, but this member has %v: issue it again for %.100q with \"coordd credentials\": %w", id, set, claim.User, err)
	case claim.User != "" && time.Now().After(claim.Expiry):
		return fmt.Errorf("%w: %w", claim.expired(), err)
	case p != "" && set.find(id) == nil:
		return fmt.Errorf("the certificate was issued with the secret %s, but this member has %v: issue it again with \"coordd credentials\": %w", id, set, err)
	case isDialer || !lacks:
		return err
	case s.Port == PeerPort:
		return fmt.Errorf("the other end has no secret: if it is a member, start it with --secret-file: %w", err)
	}
	return fmt.Errorf("%w (this member has a secret, so clients need https and the files of \"coordd credentials\")", err)
}

// addTo returns a pool with the certificates of another one, which may be nil, and authorities of the set.
func (s *Set) addTo(pool *x509.CertPool, p purpose) *x509.CertPool {
	pool = cmp.Or(pool, x509.NewCertPool()).Clone()
	for _, o := range s.secrets {
		pool.AddCert(o.authorities[p].cert)
	}
	return pool
}

// differs returns the error for an end without a common secret. errtext.OtherSecret reads its text.
func (s *Set) differs(other string, err error) error {
	return advice.Errorf(advice.SecretsDiffer,
		"the secrets differ: the other end has %s, and this one has %v: copy the secret file of the cluster: %w",
		other, s, err)
}

// refusedOrigin returns the origin of the certificate that a handshake could not verify, if there is one.
func refusedOrigin(err error) (p purpose, id string) {
	if cert := refusedCertificate(err); cert != nil {
		return origin(cert.Issuer)
	}
	return "", ""
}

func refusedCertificate(err error) *x509.Certificate {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(e.UnverifiedCertificates) > 0 {
		return e.UnverifiedCertificates[0]
	}
	return nil
}

// isAlert reports whether the other end has refused a handshake.
func isAlert(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "remote error"
}
