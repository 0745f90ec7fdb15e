package embed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/client/discovery"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/vfs"
)

// nameServer is the server of the test that has called serveDNS, or nil. Dials can outlive their test, and they read
// net.DefaultResolver. So only TestMain sets that variable.
var nameServer atomic.Pointer[testNameServer]

type testNameServer struct {
	addr *net.UDPAddr
	life context.Context
}

// dialNameServer is the Dial of net.DefaultResolver. Without a name server, only the names in the hosts file resolve.
func dialNameServer(context.Context, string, string) (net.Conn, error) {
	server := nameServer.Load()
	if server == nil {
		return nil, errors.New("the test has no name server")
	}
	query, err := net.DialUDP("udp", nil, server.addr)
	if err != nil {
		return nil, err
	}
	// Otherwise the query would wait for the answer of a server that has ended.
	context.AfterFunc(server.life, func() { query.Close() })
	return query, nil
}

// serveDNS makes this process resolve names with a server on loopback. It answers with the SRV records of
// a service, and has the address 127.0.0.1 for all other names.
func serveDNS(t *testing.T, service string, records []dnsmessage.SRVResource) {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for buf := make([]byte, 4096); ; {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return // closed
			}
			var m dnsmessage.Message
			if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.Additionals = true, nil
			q := m.Questions[0]
			head := dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}
			switch {
			case q.Type == dnsmessage.TypeSRV && q.Name.String() == service:
				for i := range records {
					m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &records[i]})
				}
			case q.Type == dnsmessage.TypeA:
				m.Answers = []dnsmessage.Resource{{Header: head, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
			case q.Type == dnsmessage.TypeSRV:
				m.RCode = dnsmessage.RCodeNameError
			}
			if answer, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(answer, from) // the client asks again
			}
		}
	}()
	nameServer.Store(&testNameServer{addr: conn.LocalAddr().(*net.UDPAddr), life: t.Context()})
	t.Cleanup(func() {
		nameServer.Store(nil)
		conn.Close()
		<-ended
	})
}

// newMembers returns the configurations of n members with listeners for each other.
func newMembers(t *testing.T, n int) (cfgs []*Config) {
	t.Helper()
	for i := range n {
		ln, err := net.Listen("tcp", testport.Address(t))
		if err != nil {
			t.Fatal(err)
		}
		c := NewTestConfig(t.TempDir())
		c.Name = fmt.Sprintf("m%d", i+1)
		c.PeerListeners, c.AdvertisePeerURLs = []net.Listener{ln}, []string{"http://" + ln.Addr().String()}
		cfgs = append(cfgs, c)
	}
	return cfgs
}

// startAll starts nodes concurrently, since each may wait for the others. It returns when they are ready.
func startAll(t *testing.T, cfgs []*Config) []*Node {
	t.Helper()
	nodes := make([]*Node, len(cfgs))
	var group errgroup.Group
	for i, c := range cfgs {
		group.Go(func() (err error) {
			nodes[i], err = Start(testContext(t), c)
			return err
		})
	}
	err := group.Wait()
	t.Cleanup(func() {
		for _, n := range nodes {
			_ = n.Close() // reported by ready
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		ready(t, n)
	}
	return nodes
}

// The members of a new cluster find each other with SRV records, in which they have other names than in
// their configuration.
func TestDiscoverySRV(t *testing.T) {
	cfgs := newMembers(t, 3)
	var records []dnsmessage.SRVResource
	for i, c := range cfgs {
		port := c.PeerListeners[0].Addr().(*net.TCPAddr).Port
		records = append(records, dnsmessage.SRVResource{Port: uint16(port), Target: dnsmessage.MustNewName(fmt.Sprintf("host%d.test.", i))})
		c.DiscoverySRV, c.DiscoverySRVName = "cluster.test", "blue"
	}
	serveDNS(t, "_etcd-server-blue._tcp.cluster.test.", records)
	nodes := startAll(t, cfgs)
	list, err := nodes[0].Client().MemberList(testContext(t))
	if err != nil || len(list.Members) != 3 || !strings.Contains(list.Members[0].PeerURLs[0], ".test:") {
		t.Fatalf("%v, %v", list, err)
	}
	if err := nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	restarted := *cfgs[2]
	restarted.PeerListeners, restarted.ListenPeerURLs, restarted.DiscoverySRV = nil, cfgs[2].AdvertisePeerURLs, "no-longer.test"
	ready(t, start(t, &restarted))

	stranger := newMembers(t, 1)[0]
	stranger.DiscoverySRV, stranger.DiscoverySRVName = "cluster.test", "blue"
	if _, err := Start(testContext(t), stranger); err == nil || !strings.Contains(err.Error(), "no address of this member") {
		t.Errorf("a member without a record: %v", err)
	}
}

// The members of a new cluster find each other with the help of another cluster. Only as many members as
// that cluster says take part.
func TestDiscoveryService(t *testing.T) {
	c := NewTestConfig(t.TempDir())
	c.ListenClientURLs = []string{"http://127.0.0.1:0"}
	service := ready(t, start(t, c))
	cfgs := newMembers(t, 3)
	for _, c := range cfgs {
		c.Discovery.Endpoints, c.Discovery.Token = service.ClientURLs(), "new"
	}
	if _, err := Start(testContext(t), withoutListeners(cfgs[2])); err == nil || !strings.Contains(err.Error(), "coordd put /_etcd/registry/new/_config/size 3") {
		t.Errorf("without a size: %v", err)
	}
	if _, err := service.Client().Put(testContext(t), "/_etcd/registry/new/_config/size", "2"); err != nil {
		t.Fatal(err)
	}
	nodes := startAll(t, cfgs[:2])
	if list, err := nodes[0].Client().MemberList(testContext(t)); err != nil || len(list.Members) != 2 {
		t.Errorf("%v, %v", list, err)
	}
	if _, err := Start(testContext(t), cfgs[2]); !errors.Is(err, discovery.ErrFull) {
		t.Errorf("a third member: %v", err)
	}
}

// withoutListeners returns a copy of a configuration without listeners, which a failed start closes.
func withoutListeners(c *Config) *Config {
	other := *c
	other.PeerListeners = nil
	return &other
}

// A replacement is not among the initial members, which the discovery service lists.
func TestRejoiningMemberDoesNotRegister(t *testing.T) {
	c := NewTestConfig(t.TempDir())
	c.Discovery.Endpoints = []string{"unix://" + filepath.Join(t.TempDir(), "gone")}
	c.Discovery.Token = "t"
	record := &restored.Rejoin{
		Cluster:  1,
		Origin:   1,
		PeerURLs: []string{"http://m1:2380"},
		Self:     []string{"http://m2:2380"},
	}
	must.OK(t, os.MkdirAll(c.memberDir(), 0o700))
	must.OK(t, vfs.WriteState(vfs.OS(), filepath.Join(c.memberDir(), layout.Seed), restored.Seed{Rejoin: record}))
	must.OK(t, c.resolved().discover(testContext(t), zap.NewNop()))
}
