package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/dial"
)

// maxLookups is the number of names of one certificate that are looked up at a time.
const maxLookups = 16

// checkSAN returns nil if the certificate names no hosts, or if one of them is the other end's
// host: its IP address, a DNS name that resolves to the address, or a wildcard that matches a name
// of the address.
func checkSAN(ctx context.Context, r *dial.Names, cert *x509.Certificate, remote net.Addr) error {
	tcp, ok := remote.(*net.TCPAddr)
	if !ok || len(cert.IPAddresses) == 0 && len(cert.DNSNames) == 0 {
		return nil
	}
	for _, ip := range cert.IPAddresses {
		if ip.Equal(tcp.IP) {
			return nil
		}
	}
	// The names are looked up concurrently, so a slow one does not delay the one that matches.
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var matched atomic.Bool
	errs := make([]error, len(cert.DNSNames))
	slots := make(chan struct{}, maxLookups)
	for i, name := range cert.DNSNames {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-slots }()
			var ok bool
			if ok, errs[i] = matches(ctx, r, cert, name, tcp.IP); ok {
				matched.Store(true)
				cancel()
			}
		})
	}
	wg.Wait()
	if matched.Load() {
		return nil
	}
	mismatch := fmt.Errorf("transport: the client's certificate is for %v %v, but it connects from %s", cert.IPAddresses, cert.DNSNames, tcp.IP)
	return errors.Join(mismatch, errors.Join(errs...))
}

// matches reports whether a name of the certificate, which may be a wildcard, stands for an address.
func matches(ctx context.Context, r *dial.Names, cert *x509.Certificate, name string, ip net.IP) (bool, error) {
	if strings.HasPrefix(name, "*.") {
		hosts, err := r.LookupAddr(ctx, ip)
		return slices.ContainsFunc(hosts, func(host string) bool {
			return cert.VerifyHostname(strings.TrimSuffix(host, ".")) == nil
		}), err
	}
	addresses, err := r.LookupHost(ctx, name)
	return slices.ContainsFunc(addresses, func(address string) bool {
		address, _, _ = strings.Cut(address, "%") // without the zone
		return ip.Equal(net.ParseIP(address))
	}), err
}
