package embed

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/server"
)

func TestNewPeerPorts(t *testing.T) {
	const chosen = "http://127.0.0.1:0"
	fixed := "http://" + testport.Address(t)
	given := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	for _, c := range []struct {
		urls      []string
		listeners []net.Listener
		want      bool
	}{
		{[]string{chosen}, nil, true},
		{[]string{fixed}, nil, false},
		{[]string{chosen, fixed}, nil, false},
		{[]string{chosen}, []net.Listener{given}, false},
	} {
		cfg := NewConfig()
		cfg.ListenPeerURLs = c.urls
		cfg.PeerListeners = c.listeners
		ls := must.Get(bind(t.Context(), cfg, security{}, zap.NewNop()))(t)
		if got := ls.newPeerPorts([]string{chosen}); got != c.want {
			t.Errorf("%v and %d listeners: got %t", c.urls, len(c.listeners), got)
		}
		if ls.newPeerPorts([]string{chosen, fixed}) {
			t.Errorf("%v: the ports count as new behind a fixed address", c.urls)
		}
		ls.close()
	}
}

// The only voter waits for a running cluster to contact it, unless nobody can know its ports.
func TestStartWaitsOnlyAtKnownPorts(t *testing.T) {
	for _, newPorts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			network := NewNetwork()
			begin := time.Now()
			n := must.Get(server.Open(t.Context(), server.Config{
				Name:               "m1",
				DataDir:            t.TempDir(),
				NewCluster:         true,
				InitialCluster:     "m1=http://m1:2380",
				PeerURLs:           []string{"http://m1:2380"},
				PeerListeners:      []net.Listener{must.Get(network.Listen("m1:2380"))(t)},
				PeerDialer:         network.Dial,
				InitialTickAdvance: true,
				UnsafeNoFsync:      true,
				NewPeerPorts:       newPorts,
			}))(t)
			<-n.Ready()
			if took := time.Since(begin); (took < 300*time.Millisecond) != newPorts {
				t.Errorf("new ports %t: the start took %v", newPorts, took)
			}
			must.OK(t, n.Close())
		})
	}
}
