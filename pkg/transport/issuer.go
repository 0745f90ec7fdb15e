package transport

import (
	"crypto/tls"
	"crypto/x509"
)

// Issuer supplies certificates and authorities that are in no file. Any goroutine may call its methods.
type Issuer interface {
	// Configure completes the configuration of one handshake, which has what the files provide. It may
	// replace fields, but must not change the pools of certificates.
	Configure(cfg *tls.Config)
	// Check returns an error if an open connection with these verified chains must be closed.
	Check(chains [][]*x509.Certificate) error
	// Explain returns the error of a handshake, with its probable cause if the issuer knows one.
	// serverName is the name that the client has asked for.
	Explain(serverName string, err error) error
}

// explained returns the error of a handshake as an issuer, which may be nil, explains it.
func explained(by Issuer, serverName string, err error) error {
	if by == nil {
		return err
	}
	return by.Explain(serverName, err)
}
