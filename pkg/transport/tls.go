package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"github.com/coordd/coordd/pkg/userfile"
)

// TLSOptions are the certificates and rules for one end of TLS connections. All files are PEM, and
// are read again for each new connection. Replace a file with a rename, so that no reader finds a
// part of it. A certificate and its key may be in one file. Then they are replaced together.
//
// Relative paths are resolved once, by [TLSOptions.Client] or [TLSOptions.Server].
type TLSOptions struct {
	// CertFile and KeyFile hold the certificate, with its chain, and the private key. A client uses
	// them if it has no ClientCertFile.
	CertFile, KeyFile string
	// ClientCertFile and ClientKeyFile hold a client's certificate and key.
	ClientCertFile, ClientKeyFile string
	// TrustedCAFile holds the trusted authorities. If it is empty, the system's are used. In a
	// server, it also requires clients to have a certificate, like ClientCertAuth.
	TrustedCAFile string
	// ClientCertAuth makes a server require client certificates.
	ClientCertAuth bool
	// CRLFile holds revocation lists, in PEM or DER. Their certificates are refused, and open
	// connections with them are closed within some seconds. Lists do not expire.
	CRLFile string
	// EndAtExpiry makes a server close a connection within some seconds after the client's certificate, or one of
	// its CAs, has expired.
	EndAtExpiry bool
	// AllowedCNs are the common names that client certificates may have. Empty means any.
	AllowedCNs []string
	// AllowedHostnames are host names. A client's certificate must be valid for one of them. Empty
	// means any. It cannot be combined with AllowedCNs.
	AllowedHostnames []string
	// OnlyMembers makes a server without allowed names refuse each certificate that is not for servers and names no host.
	OnlyMembers bool
	// MinVersion and MaxVersion are limits such as tls.VersionTLS12. 0 means TLS 1.2 and the newest
	// version. See [ParseVersion].
	MinVersion, MaxVersion uint16
	// CipherSuites are the suites allowed up to TLS 1.2, best first. Empty means Go's default. See
	// [ParseCipherSuites].
	CipherSuites []uint16
	// ServerName is the name that a server's certificate must be valid for. Empty means the host
	// that the client connects to.
	ServerName string
	// InsecureSkipVerify makes a client accept any server. It is for self-signed certificates only.
	InsecureSkipVerify bool
	// OnReload is called when files have changed. If err is not nil, they cannot be used, and their
	// last valid content remains in use. Any goroutine may call OnReload. Nil ignores changes.
	OnReload func(files []string, err error)
	// Issuer, if not nil, adds to the files or takes their place.
	Issuer Issuer
	// Files reads the files. Options that name the same pipe must share it. Nil is enough for one client or server.
	Files *userfile.TextFiles
}

// Validate returns an error if the options contradict each other. It reads no files.
func (t TLSOptions) Validate() error {
	switch {
	case (t.CertFile == "") != (t.KeyFile == ""):
		return fmt.Errorf("transport: a certificate needs its key: cert file is %q, key file is %q; give both or neither", t.CertFile, t.KeyFile)
	case (t.ClientCertFile == "") != (t.ClientKeyFile == ""):
		return fmt.Errorf("transport: a certificate needs its key: client cert file is %q, client key file is %q; give both or neither", t.ClientCertFile, t.ClientKeyFile)
	case len(t.AllowedCNs) > 0 && len(t.AllowedHostnames) > 0:
		return errors.New("transport: allowed common names and allowed hostnames exclude each other: give one of the two")
	case t.MinVersion != 0 && t.MaxVersion != 0 && t.MinVersion > t.MaxVersion:
		return fmt.Errorf("transport: min TLS version (%s) is above the max version (%s)", tls.VersionName(t.MinVersion), tls.VersionName(t.MaxVersion))
	case len(t.CipherSuites) > 0 && t.MinVersion >= tls.VersionTLS13:
		return errors.New("transport: cipher suites cannot be chosen for TLS 1.3: drop them, or allow TLS 1.2")
	}
	return nil
}

// base returns the settings that both ends share.
func (t TLSOptions) base() *tls.Config {
	return &tls.Config{
		MinVersion:   max(t.MinVersion, tls.VersionTLS12),
		MaxVersion:   t.MaxVersion,
		CipherSuites: slices.Clone(t.CipherSuites),
	}
}
