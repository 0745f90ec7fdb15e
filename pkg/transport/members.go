package transport

// This file tells the certificates of members from those of clients, which often have the same CA.

import (
	"crypto/x509"
	"fmt"
	"slices"
)

// checkMember returns an error if the server is for members, and leaf is evidently the certificate of a client.
// If the options have allowed names, those decide instead.
func (t TLSOptions) checkMember(leaf *x509.Certificate) error {
	namesHost := len(leaf.DNSNames)+len(leaf.IPAddresses) > 0
	forServers := slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	if !t.OnlyMembers || len(t.AllowedCNs)+len(t.AllowedHostnames) > 0 || namesHost || forServers {
		return nil
	}
	return fmt.Errorf("transport: the certificate with the common name %.100q is a client's, because it lacks the key "+
		"usage serverAuth and names no host: if members connect with such certificates, set --peer-cert-allowed-cn on "+
		"each member to the common names of all members", leaf.Subject.CommonName)
}

// checkOutgoing returns an error if members with the same options would refuse the certificate in ClientCertFile.
func (t TLSOptions) checkOutgoing() error {
	if !t.OnlyMembers || t.ClientCertFile == "" || t.TrustedCAFile == "" {
		return nil
	}
	pair, err := t.keyPair(t.ClientCertFile, t.ClientKeyFile).load()
	if err != nil {
		return err
	}
	if err := t.checkMember(pair.Leaf); err != nil {
		return fmt.Errorf("the other members would refuse %s: %w", t.ClientCertFile, err)
	}
	return nil
}
