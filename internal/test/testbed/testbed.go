// Package testbed has what the clusters of tests share: addresses, a network whose links can be cut,
// members that lag, and waits. It imports neither server nor embed, so their tests can use it.
//
// A [Bed] is the network of one test. A host is a name in it, which has any number of addresses.
// [Links] adds delays, and faults in one direction.
//
// # Virtual time
//
// A cluster in memory can run in the virtual time of testing/synctest. The clock then advances only
// while all goroutines wait for each other or for a timer. Computing and the real disk take no time, so a
// busy machine causes no election and no timeout. The clock stands still, and the test hangs, while a
// goroutine spins, waits for a socket, or waits for a mutex whose holder sleeps.
//
// # Locks
//
// Bed.mu guards the hosts and the connections. It is not held while a dial waits.
package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/transport"
)

// firstPort is the port of the first address of each host in memory.
const firstPort = 2380

// Dial is a function that opens a connection to an address.
type Dial = func(ctx context.Context, address string) (net.Conn, error)

// Bed is the network of a test. Any goroutine may call its methods, but only that of the test may
// call Add and Listen.
type Bed struct {
	t         testing.TB
	memory    *transport.MemoryNetwork // nil on loopback
	listeners []net.Listener           // belongs to the goroutine of the test

	mu    sync.Mutex
	hosts map[string]string // by address
	cut   map[string]bool   // by host
	// conns has the open connections.
	conns map[*conn]bool
}

// Virtual reports whether the caller runs in the virtual time of testing/synctest, whose clock starts
// in the year 2000.
func Virtual() bool { return time.Now().Year() == 2000 }

// New returns a network in memory if the caller runs in virtual time. Otherwise the network has
// sockets on loopback.
func New(t testing.TB) *Bed {
	b := InMemory(t)
	if !Virtual() {
		b.memory = nil
	}
	return b
}

// InMemory returns a network in memory, also in real time.
func InMemory(t testing.TB) *Bed {
	b := &Bed{
		t:      t,
		memory: new(transport.MemoryNetwork),
		hosts:  map[string]string{},
		cut:    map[string]bool{},
		conns:  map[*conn]bool{},
	}
	t.Cleanup(func() { // runs after the cleanups that stop the members
		for _, ln := range b.listeners {
			_ = ln.Close() // may be closed already
		}
	})
	return b
}

// Member is the place of a member in a Bed.
type Member struct {
	// Name names both the member and its host.
	Name     string
	Address  string
	URL      string // the peer URL
	Listener net.Listener
	Dial     Dial
}

// Add returns a member that listens at a new address of the host with the given name. In memory, the
// first address of a host is name:2380.
func (b *Bed) Add(name string) Member {
	b.t.Helper()
	address := b.reserve(name)
	return Member{
		Name:     name,
		Address:  address,
		URL:      "http://" + address,
		Listener: b.Listen(address),
		Dial:     b.Dialer(name),
	}
}

// reserve returns a new address of a host.
func (b *Bed) reserve(host string) (address string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for port := firstPort; address == "" || b.hosts[address] != ""; port++ {
		if b.memory != nil {
			address = fmt.Sprintf("%s:%d", host, port)
		} else {
			address = testport.Address(b.t)
		}
	}
	b.hosts[address] = host
	return address
}

// Cluster adds size members, named m1, m2 and so on.
func (b *Bed) Cluster(size int) []Member {
	b.t.Helper()
	members := make([]Member, size)
	for i := range members {
		members[i] = b.Add(Name(i))
	}
	return members
}

// Name returns the name of the member with index i in the result of [Bed.Cluster].
func Name(i int) string { return fmt.Sprintf("m%d", i+1) }

// InitialCluster returns the members in the form of --initial-cluster.
func InitialCluster(members []Member) string {
	var list []string
	for _, m := range members {
		list = append(list, m.Name+"="+m.URL)
	}
	return strings.Join(list, ",")
}

// Listen listens at an address, until the end of the test at most.
func (b *Bed) Listen(address string) (ln net.Listener) {
	b.t.Helper()
	var err error
	if b.memory != nil {
		ln, err = b.memory.Listen(address)
	} else {
		ln, err = net.Listen("tcp", address)
	}
	must.OK(b.t, err)
	b.listeners = append(b.listeners, ln)
	return ln
}

// Dialer returns the function with which a host opens connections.
func (b *Bed) Dialer(host string) Dial {
	return func(ctx context.Context, address string) (net.Conn, error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		c := &conn{bed: b, from: host, to: b.hosts[address]}
		var err error
		if !b.cut[c.from] && !b.cut[c.to] { // members redial all the time, and a connection in memory is expensive
			b.mu.Unlock()
			c.Conn, err = b.dial(ctx, address)
			b.mu.Lock()
			c.to = b.hosts[address]
		}
		if b.cut[c.from] || b.cut[c.to] {
			if c.Conn != nil {
				_ = c.Conn.Close() // nobody has used it
			}
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
		}
		if err != nil {
			return nil, err
		}
		b.conns[c] = true
		return c, nil
	}
}

// dial opens a connection. A refusal in memory has the type that it has with sockets, because members
// conclude from it that a process is gone.
func (b *Bed) dial(ctx context.Context, address string) (net.Conn, error) {
	if b.memory == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	c, err := b.memory.Dial(ctx, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return c, err
}

// Cut breaks all connections from and to a host. New ones fail until Heal is called, and the error is
// no refusal.
func (b *Bed) Cut(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cut[host] = true
	for c := range b.conns {
		if c.from == host || c.to == host {
			_ = c.Conn.Close() // its users get the errors
		}
	}
}

// Heal ends the effect of Cut.
func (b *Bed) Heal(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.cut, host)
}

// IsCut reports whether a host is cut off.
func (b *Bed) IsCut(host string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.cut[host]
}

// conn is a connection between two hosts.
type conn struct {
	net.Conn
	bed      *Bed
	from, to string
}

// Close closes the connection and removes it from its Bed.
func (c *conn) Close() error {
	c.bed.mu.Lock()
	delete(c.bed.conns, c)
	c.bed.mu.Unlock()
	return c.Conn.Close()
}
