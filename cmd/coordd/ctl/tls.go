package ctl

import (
	"context"
	"crypto/tls"
	"net"
	"strings"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/transport"
)

// tls returns the option for TLS that the flags require, or nil for connections without TLS.
func (s *settings) tls() (client.Option, error) {
	files, err := s.tlsFiles()
	if files == nil || err != nil {
		return nil, err
	}
	return client.WithTLSFiles(*files), nil
}

// tlsFiles returns the TLS that the flags require, or nil for connections without TLS.
func (s *settings) tlsFiles() (*transport.TLSOptions, error) {
	wanted := !s.insecure || s.skipVerify || s.ca != "" || s.cert != "" || s.key != ""
	for _, e := range s.endpoints {
		wanted = wanted || strings.HasPrefix(strings.ToLower(e), "https:") || strings.HasPrefix(e, "unixs:")
	}
	if !wanted {
		return nil, nil
	}
	if (s.cert == "") != (s.key == "") {
		return nil, fail(exitArguments, "set both --cert and --key, or neither")
	}
	files := &transport.TLSOptions{TrustedCAFile: s.ca, CertFile: s.cert, KeyFile: s.key, InsecureSkipVerify: s.skipVerify, Files: &s.files}
	if _, err := files.Client(); err != nil {
		return nil, fail(exitArguments, "cannot use --cacert, --cert and --key: %w", err)
	}
	return files, nil
}

// tlsError is the reason why a connection fails again until somebody changes a flag or a certificate.
type tlsError string

// Error returns the reason.
func (e tlsError) Error() string { return string(e) }

// permanent returns an error that wraps a tlsError if that is the reason for a failed connection, and nil otherwise.
func (s *settings) permanent(endpoint string, err error) error {
	text := reason(err)
	switch {
	case strings.Contains(text, "remote error: tls: internal error"): // the server may recover
		return nil
	case strings.Contains(text, "x509: "), strings.Contains(text, "remote error: tls: "),
		strings.Contains(text, "first record does not look like a TLS handshake"):
		return &client.CallError{Endpoint: endpoint, Err: tlsError(text)}
	case strings.Contains(text, "error reading server preface") && s.requiresTLS(endpoint):
		return &advised{
			&client.CallError{Endpoint: endpoint, Err: tlsError("the server requires TLS")},
			"set --endpoints to https:// addresses, and --cacert to the CA file",
		}
	}
	return nil
}

// requiresTLS reports whether the server at an endpoint without TLS responds to a TLS handshake.
func (s *settings) requiresTLS(endpoint string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), s.dialTimeout)
	defer cancel()
	address := strings.TrimSuffix(strings.TrimPrefix(endpoint, "http://"), "/")
	if _, _, err := net.SplitHostPort(address); err != nil {
		return false // a socket, or the default port
	}
	d := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // nothing is sent over this connection
	conn, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return strings.Contains(err.Error(), "remote error: tls: ") // a server that requires a client certificate
	}
	_ = conn.Close() // nothing was written
	return true
}
