package embed

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// Members have names with unusual characters, and peer URLs with IPv4, IPv6 and sockets. One after the other
// moves to a new address, while the others work. Then all restart.
func TestMembersMove(t *testing.T) {
	testenv.SkipLong(t)
	names := []string{"größe 1", "a/b:c", `"'$%s\`}
	sockets := t.TempDir()
	place := func(c *Config, kind int) {
		t.Helper()
		c.PeerListeners, c.ListenPeerURLs = nil, nil
		if kind == 2 {
			c.ListenPeerURLs = []string{"unix://" + filepath.Join(sockets, fmt.Sprint(len(c.Name)))}
			c.AdvertisePeerURLs = c.ListenPeerURLs
			return
		}
		ln, err := net.Listen("tcp", net.JoinHostPort([]string{"127.0.0.1", "::1"}[kind], fmt.Sprint(testport.Reserve(t, 1))))
		if err != nil && kind == 1 {
			t.Skipf("this machine has no IPv6: %v", err)
		}
		if err != nil {
			t.Fatal(err)
		}
		c.PeerListeners, c.AdvertisePeerURLs = []net.Listener{ln}, []string{"http://" + ln.Addr().String()}
	}
	var cfgs []*Config
	var initial []string
	for i, name := range names {
		c := NewTestConfig(t.TempDir())
		c.Name = name
		place(c, i)
		cfgs, initial = append(cfgs, c), append(initial, name+"="+c.AdvertisePeerURLs[0])
	}
	for _, c := range cfgs {
		c.InitialCluster = strings.Join(initial, ",")
	}
	nodes := startAll(t, cfgs)
	for i, c := range cfgs {
		if err := nodes[i].Close(); err != nil {
			t.Fatal(err)
		}
		place(c, (i+1)%3)
		other := nodes[(i+1)%3].Client()
		if _, err := other.MemberUpdate(testContext(t), nodes[i].ID(), c.AdvertisePeerURLs...); err != nil {
			t.Fatal(err)
		}
		nodes[i] = ready(t, start(t, c))
		if _, err := nodes[i].Client().Put(testContext(t), "k", c.Name); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		cfgs[i].PeerListeners, cfgs[i].ListenPeerURLs = nil, cfgs[i].AdvertisePeerURLs
	}
	for _, n := range startAll(t, cfgs) {
		if resp, err := n.Client().Get(testContext(t), "k"); err != nil || len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != names[2] {
			t.Errorf("%v, %v", resp, err)
		}
	}
}
