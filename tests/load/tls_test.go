package load_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	roundsFlag = flag.Int("rounds", 1, "number of times that TestPutsWithTLS measures each system")
	roundFlag  = flag.Duration("round", 200*time.Millisecond, "duration of one measurement of TestPutsWithTLS")
)

// putters is the number of clients of TestPutsWithTLS. Each has a connection of its own.
const putters = 64

// TestPutsWithTLS measures the puts per second of three members with TLS and client certificates, in
// turn with members without TLS and, with -etcd, with etcd. It prints the medians. No put may fail.
func TestPutsWithTLS(t *testing.T) {
	cluster.WithoutSelfChecks(t)
	ca := testcert.New(t)
	own := ca.Issue(t.TempDir(), "all", "127.0.0.1")
	type system struct {
		name    string
		clients []*clientv3.Client
		rates   []int
	}
	start := func(name string, secure bool) *system {
		c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
			if secure {
				m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
			}
		}, tlsFlags(secure, ca.File, own)...)
		c.Start(t)
		s := &system{name: name}
		for i := range putters {
			cfg := clientv3.Config{Endpoints: c.Endpoints(i % 3)}
			if secure {
				cfg.TLS = clientTLS(t, ca.File, own)
			}
			cl, err := clientv3.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cl.Close() }) // fails only if it is closed
			s.clients = append(s.clients, cl)
		}
		return s
	}
	systems := []*system{start("coordd with TLS", true), start("coordd without TLS", false)}
	if *etcdFlag != "" {
		t.Setenv("COORDD_BINARY", *etcdFlag)
		systems = append(systems, start("etcd with TLS", true))
	}
	for round := range *roundsFlag + 1 { // the first one opens the connections
		for _, s := range systems {
			if n := puts(t, s.clients); round > 0 {
				s.rates = append(s.rates, int(float64(n)/roundFlag.Seconds()))
			}
		}
	}
	for _, s := range systems {
		slices.Sort(s.rates)
		t.Logf("%-18s %6d puts/s, from %d to %d", s.name, s.rates[len(s.rates)/2], s.rates[0], s.rates[len(s.rates)-1])
	}
}

// tlsFlags returns the flags of members that require certificates.
func tlsFlags(secure bool, ca string, own testcert.Pair) []string {
	if !secure {
		return nil
	}
	return []string{
		"--cert-file", own.CertFile, "--key-file", own.KeyFile, "--trusted-ca-file", ca, "--client-cert-auth",
		"--peer-cert-file", own.CertFile, "--peer-key-file", own.KeyFile, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth",
	}
}

// clientTLS returns the configuration of a client with a certificate.
func clientTLS(t *testing.T, ca string, own testcert.Pair) *tls.Config {
	t.Helper()
	pem, err := os.ReadFile(ca)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(own.CertFile, own.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}
}

// puts lets all clients put for one round, and returns the number of puts.
func puts(t *testing.T, clients []*clientv3.Client) int64 {
	var n atomic.Int64
	var wg sync.WaitGroup
	end := time.Now().Add(*roundFlag)
	value := strings.Repeat("v", 256)
	for i, c := range clients {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), putLimit)
			defer cancel()
			for first := true; first || time.Now().Before(end); first = false {
				if _, err := c.Put(ctx, fmt.Sprint("key/", i), value); err != nil {
					t.Errorf("put: %v", err)
					return
				}
				n.Add(1)
			}
		})
	}
	wg.Wait()
	return n.Load()
}
