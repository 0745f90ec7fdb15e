package transport

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
)

// A port for members refuses the certificates of clients, although one CA has issued all of them.
func TestOnlyMembers(t *testing.T) {
	forClients := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	forBoth := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	for name, c := range map[string]struct {
		usages         []x509.ExtKeyUsage
		hosts, allowed []string
		refused        bool
	}{
		"client":                     {usages: forClients, refused: true},
		"client without a key usage": {refused: true},
		"member":                     {usages: forBoth, hosts: []string{"127.0.0.1"}},
		"outgoing, for servers":      {usages: forBoth},
		"outgoing, with a host":      {usages: forClients, hosts: []string{"127.0.0.1"}},
		"outgoing, allowed by name":  {usages: forClients, allowed: []string{"caller"}},
	} {
		t.Run(name, func(t *testing.T) {
			ca := testcert.New(t)
			member := issued(ca, t.TempDir(), "member", "127.0.0.1")
			member.TrustedCAFile = ca.File
			member.OnlyMembers = true
			member.AllowedCNs = c.allowed
			ca.Usages = c.usages
			caller := issued(ca, t.TempDir(), "caller", c.hosts...)
			caller.TrustedCAFile = ca.File

			addr, rejected := server(t, serverTLS(t, member))
			if _, err := echo(addr, clientTLS(t, caller)); c.refused {
				wantRejection(t, rejected, err, "--peer-cert-allowed-cn")
			} else if err != nil {
				t.Error(err)
			}

			// A member does not start with an outgoing certificate that it would refuse itself.
			member.ClientCertFile = caller.CertFile
			member.ClientKeyFile = caller.KeyFile
			_, err := member.Server()
			if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), caller.CertFile) {
				t.Errorf("as the outgoing certificate: %v", err)
			}
		})
	}
}
