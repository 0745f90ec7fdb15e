package embed

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestPeerListenersAreClosedAfterEarlyErrors(t *testing.T) {
	for name, spoil := range map[string]func(*Config){
		"validation": func(c *Config) { c.MaxTxnOps = 0 },
		"audit log":  func(c *Config) { c.Audit.Path = t.TempDir() },
		"secret":     func(c *Config) { c.Secret = []byte("junk") },
	} {
		network := NewNetwork()
		cfg := memberConfig(t, network, t.TempDir(), 0)
		spoil(cfg)
		if _, err := Start(testContext(t), cfg); err == nil {
			t.Fatalf("%s: the node has started", name)
		}
		ln, err := network.Listen("m0:2380")
		wantNoError(t, err, name)
		must.OK(t, ln.Close())
	}
}

// The members have ports that the system chooses, and a certificate without the hosts in their URLs.
func TestPeerURLsAndServerName(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	ca := testcert.New(t)
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	ca.Trust(bundle)
	pair := ca.Issue(t.TempDir(), "member", "store.example")
	nodes := map[string]*Node{}
	started := make(chan struct{})
	for _, name := range []string{"a", "b"} {
		cfg := NewTestConfig(t.TempDir())
		cfg.Name = name
		cfg.Logger = zap.NewNop()
		cfg.ElectionTimeout *= 10
		cfg.ListenPeerURLs = []string{"https://127.0.0.1:0"}
		cfg.AdvertisePeerURLs = []string{"https://" + name + ":2380"}
		cfg.InitialCluster = "a=https://a:2380,b=https://b:2380"
		cfg.PeerTLS = TLSOptions{
			CertFile:      pair.CertFile,
			KeyFile:       pair.KeyFile,
			TrustedCAFile: bundle,
			ServerName:    "store.example",
			SkipClientSAN: true,
		}
		cfg.PeerDialer = func(ctx context.Context, address string) (net.Conn, error) {
			select {
			case <-started:
				return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(nodes[address].PeerURLs()[0], "https://"))
			default:
				return nil, net.ErrClosed
			}
		}
		nodes[name+":2380"] = start(t, cfg)
	}
	close(started)
	for _, n := range nodes {
		ready(t, n)
	}
}
