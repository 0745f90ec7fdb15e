package secret

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/lazy"
)

// The files in a folder with credentials. Only that of a proxy has the last two.
const (
	CAFile         = "ca.pem"
	CertFile       = "cert.pem"
	KeyFile        = "key.pem"
	ServerCertFile = "server.pem"
	ServerKeyFile  = "server-key.pem"
)

// Kind is the kind of a client. It is the organizational unit in the subject of its certificate.
type Kind string

// The kinds of clients.
const (
	KindUser   Kind = "user"   // acts as its user
	KindProxy  Kind = "proxy"  // may connect, and acts as nobody; its user only serves to revoke it
	KindHolder Kind = "holder" // has the secret, and acts as root; it has no generation
)

// Claim is what the certificate of a client states.
type Claim struct {
	Kind Kind
	User string // the common name
	// Generation is the generation of the user's credentials, in 32 hexadecimal digits. It is stored as the serial
	// number in the subject.
	Generation string
	Expiry     time.Time
	Trial      bool // only its issuer has it, to try a connection, which a [Gate] does not count as a use

	// [Set.Client] sets the fields below itself.
	Secret string    // id of the issuing secret
	Issued time.Time // the description in the subject, since the validity begins in 1970
}

var oidDescription = asn1.ObjectIdentifier{2, 5, 4, 13}

// trial is the description of a certificate with Claim.Trial.
const trial = "trial"

func (c Claim) subject() pkix.Name {
	description := time.Now().UTC().Format(time.RFC3339)
	if c.Trial {
		description = trial
	}
	return pkix.Name{
		CommonName:         c.User,
		OrganizationalUnit: []string{string(c.Kind)},
		SerialNumber:       c.Generation,
		ExtraNames:         []pkix.AttributeTypeAndValue{{Type: oidDescription, Value: description}},
	}
}

// Stated returns the claim in a certificate, if it looks like credentials. It verifies nothing.
func Stated(cert *x509.Certificate) (Claim, bool) {
	p, id := origin(cert.Issuer)
	if p != forClients {
		return Claim{}, false
	}
	name := &cert.Subject
	c := Claim{
		Kind:       Kind(strings.Join(name.OrganizationalUnit, " ")),
		User:       name.CommonName,
		Generation: name.SerialNumber,
		Expiry:     cert.NotAfter,
		Secret:     id,
	}
	for _, attribute := range name.Names {
		if text, ok := attribute.Value.(string); ok && attribute.Type.Equal(oidDescription) {
			c.Trial = text == trial
			c.Issued, _ = time.Parse(time.RFC3339, text) // only warnings depend on it
		}
	}
	return c, true
}

// Verified returns the claim of a client whose certificate a secret has issued. chains are the verified
// chains of its connection.
func Verified(chains [][]*x509.Certificate) (Claim, bool) {
	if issuedBy(chains) == "" {
		return Claim{}, false
	}
	return Stated(chains[0][0])
}

// issuedBy returns the id of the secret that has issued a verified certificate, or "".
func issuedBy(chains [][]*x509.Certificate) (id string) {
	if len(chains) > 0 && len(chains[0]) == 2 { // an intermediate of another authority may have any name
		_, id = origin(chains[0][1].Subject)
	}
	return id
}

// Pair is a certificate and its key in PEM form. The key is in PKCS #8.
type Pair struct{ Cert, Key []byte }

// CA returns the content of ca.pem: the authorities of servers.
func (s *Set) CA() (content []byte) {
	for _, o := range s.secrets {
		content = append(content, toPEM("CERTIFICATE", o.authorities[forServers].cert.Raw)...)
	}
	return content
}

// Client returns credentials of the newest secret for a user or a proxy.
func (s *Set) Client(c Claim) (Pair, error) {
	if c.Kind != KindUser && c.Kind != KindProxy || c.User == "" || c.Generation == "" {
		return Pair{}, errors.New("credentials need a user and a generation, by which they can be revoked")
	}
	return s.newest().authorities[forClients].export(order{subject: c.subject(), expiry: c.Expiry})
}

// Holder returns credentials that act as root, for a program that cannot read a secret. They cannot be revoked and do
// not expire, so they must be stored only beside the secret.
func (s *Set) Holder() (Pair, error) {
	subject := Claim{Kind: KindHolder, User: "root"}.subject()
	return s.newest().authorities[forClients].export(order{subject: subject, expiry: never})
}

// proxyServer returns a server certificate for the hosts of a proxy. Like that of a member, it is of
// the oldest secret.
func (s *Set) proxyServer(hosts []string, expiry time.Time) (Pair, error) {
	if len(hosts) == 0 {
		return Pair{}, errors.New("a server certificate needs a host name or an address")
	}
	for _, host := range hosts {
		if err := CheckHost(host); err != nil {
			return Pair{}, err
		}
	}
	return s.oldest().authorities[forServers].export(order{pkix.Name{CommonName: "coordd proxy"}, hosts, expiry})
}

var hostName = lazy.Regexp(`^(\*\.)?([\w-]+\.)*[\w-]+\.?$`)

// CheckHost returns an error if a server certificate cannot be for host.
func CheckHost(host string) error {
	if _, err := netip.ParseAddr(host); err != nil && !hostName().MatchString(host) {
		return fmt.Errorf("%q is neither a host name nor an address: write it without a scheme and a port", host)
	}
	if strings.HasSuffix(strings.TrimSuffix(strings.ToLower(host), "."), memberDomain) {
		return fmt.Errorf("the name %q is reserved for members: choose another one", host)
	}
	return nil
}

func (a *authority) export(o order) (Pair, error) {
	cert, err := a.issue(o)
	if err != nil {
		return Pair{}, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	return Pair{toPEM("CERTIFICATE", cert.Leaf.Raw), toPEM("PRIVATE KEY", key)}, err
}

func toPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
