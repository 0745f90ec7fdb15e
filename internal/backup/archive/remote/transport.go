package remote

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/base/userfile"
	"github.com/coordd/coordd/pkg/usertext"
)

// newTransport returns a transport that trusts the public authorities.
func newTransport() *http.Transport {
	transport, _ := minio.DefaultTransport(true) // never fails
	transport.ResponseHeaderTimeout = 0          // the limit depends on the request
	transport.TLSClientConfig.RootCAs = publicAuthorities()
	transport.TLSHandshakeTimeout = nettimeout.Longest
	transport.DialContext = dial
	return transport
}

// dial connects to a server. Package http lets it continue after its request, and gives the connection to the next one.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, nettimeout.Longest)
	defer cancel()
	return nettimeout.Dial(ctx, network, address)
}

// publicAuthorities returns the system's list, or Mozilla's for a system that has none, such as the image.
func publicAuthorities() *x509.CertPool {
	pool := x509.NewCertPool()
	if system, _ := x509.SystemCertPool(); system != nil && !system.Equal(pool) {
		_ = addAuthorities(system, os.Getenv("SSL_CERT_FILE")) // optional; cmd/coordd makes Go ignore it on macOS and Windows
		return system
	}
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool
}

func addAuthorities(pool *x509.CertPool, file string) error {
	pem, err := userfile.Read(file)
	if err != nil {
		return fmt.Errorf("cannot read the server's CA file: %w", err)
	}
	if !pool.AppendCertsFromPEM(usertext.PEM(pem)) {
		return fmt.Errorf("%s has no certificate in PEM: name the file with the server's CA certificate", file)
	}
	return nil
}
