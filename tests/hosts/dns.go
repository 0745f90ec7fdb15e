package hosts

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"golang.org/x/net/dns/dnsmessage"
)

// nameServers are the DNS servers of all machines.
type nameServers struct {
	busy sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	records map[string]netip.Addr
	fault   dnsFault
}

// dnsFault is the state of the name servers. The zero value means that they work.
type dnsFault struct {
	dead  int           // the number of servers that do not answer, beginning with the first
	delay time.Duration // of each answer
}

// newNameServers starts a server at each address, and makes all programs use them. The resolver keeps its
// default timeout of 5 s.
func newNameServers(t *testing.T, addresses []netip.Addr) *nameServers {
	s := &nameServers{records: map[string]netip.Addr{}}
	t.Cleanup(s.busy.Wait)
	config := ""
	for i, address := range addresses {
		conn := must.Get(net.ListenPacket("udp", netip.AddrPortFrom(address, 53).String()))(t)
		t.Cleanup(func() { _ = conn.Close() })
		s.busy.Go(func() { s.serve(conn, i) })
		config += fmt.Sprintln("nameserver", address)
	}
	cover(t, "/etc/resolv.conf", config)
	cover(t, "/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
	return s
}

// cover mounts a text over a file. Only the mount namespace of the test sees it.
func cover(t *testing.T, path, text string) {
	file := filepath.Join(t.TempDir(), filepath.Base(path))
	must.OK(t, os.WriteFile(file, []byte(text), 0o644))
	if err := syscall.Mount(file, path, "", syscall.MS_BIND, ""); err != nil {
		t.Fatalf("cannot mount a file over %s: %v", path, err)
	}
}

func (s *nameServers) set(name string, address netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[name+"."] = address
}

// disturb begins a fault, and returns the function that ends it.
func (s *nameServers) disturb(f dnsFault) (undo func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
	return func() { s.disturb(dnsFault{}) }
}

// serve answers the queries of the server with an index, until conn is closed.
func (s *nameServers) serve(conn net.PacketConn, index int) {
	packet := make([]byte, 1500)
	for {
		n, caller, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(packet[:n]) != nil || len(query.Questions) != 1 {
			continue
		}
		s.mu.Lock()
		fault, address := s.fault, s.records[query.Questions[0].Name.String()]
		s.mu.Unlock()
		response, err := answer(query, address).Pack()
		if err != nil || index < fault.dead {
			continue
		}
		s.busy.Go(func() {
			time.Sleep(fault.delay)
			_, _ = conn.WriteTo(response, caller) // the caller may have moved
		})
	}
}

// answer returns the response to a query. address is invalid if the name does not exist.
func answer(query dnsmessage.Message, address netip.Addr) *dnsmessage.Message {
	response := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	question := query.Questions[0]
	header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class, TTL: 1}
	switch {
	case !address.IsValid():
		response.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA && address.Is4():
		response.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: address.As4()}}}
	case question.Type == dnsmessage.TypeAAAA && address.Is6():
		response.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AAAAResource{AAAA: address.As16()}}}
	}
	return response
}
