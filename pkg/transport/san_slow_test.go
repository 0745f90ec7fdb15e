package transport

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/dial"
)

// slowNames answers after 5 s. Only the name "right" has the address 192.0.2.1.
type slowNames struct{ dial.Resolver }

func (slowNames) LookupIPAddr(_ context.Context, host string) ([]net.IPAddr, error) {
	time.Sleep(5 * time.Second)
	if host == "right" {
		return []net.IPAddr{{IP: net.IPv4(192, 0, 2, 1)}}, nil
	}
	return []net.IPAddr{{IP: net.IPv4(192, 0, 2, 2)}}, nil
}

func TestSANLooksUpNamesConcurrently(t *testing.T) {
	for others, want := range map[int]time.Duration{maxLookups - 1: 5 * time.Second, maxLookups: 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			cert, names := new(x509.Certificate), &dial.Names{Resolver: slowNames{}}
			for i := range others {
				cert.DNSNames = append(cert.DNSNames, fmt.Sprint("other", i))
			}
			cert.DNSNames = append(cert.DNSNames, "right")
			begin := time.Now()
			err := checkSAN(t.Context(), names, cert, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)})
			if took := time.Since(begin); err != nil || took != want {
				t.Errorf("with %d other names: %v after %v", others, err, took)
			}
			if checkSAN(t.Context(), names, cert, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 3)}) == nil {
				t.Error("a foreign address passed")
			}
			time.Sleep(time.Minute) // until the look-ups have ended
		})
	}
}
