package embed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// pipeBytes is the size of the buffer for each direction of an in-memory connection.
const pipeBytes = 256 << 10

// Network is an in-memory network between the nodes of a program. It needs no sockets:
//
//	network := embed.NewNetwork()
//	ln, err := network.Listen("m1:2380")
//	cfg.PeerListeners, cfg.PeerDialer = []net.Listener{ln}, network.Dial
//	cfg.AdvertisePeerURLs = []string{"http://m1:2380"}
//
// Any goroutine may call its methods.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*memoryListener // by address
}

// NewNetwork returns a network without listeners.
func NewNetwork() *Network { return &Network{listeners: map[string]*memoryListener{}} }

// Listen returns a listener for an address, which may be any text. It returns an error if there is
// another listener for the address that is not closed.
func (n *Network) Listen(address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[address] != nil {
		return nil, fmt.Errorf("embed: listen on in-memory address %s: %w", address, syscall.EADDRINUSE)
	}
	ln := &memoryListener{Listener: bufconn.Listen(pipeBytes), network: n, address: address}
	n.listeners[address] = ln
	return ln, nil
}

// Dial connects to an address. It waits until the listener accepts the connection.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	ln := n.listeners[address]
	n.mu.Unlock()
	if ln == nil {
		return nil, fmt.Errorf("embed: dial in-memory address %s: %w", address, syscall.ECONNREFUSED)
	}
	return ln.DialContext(ctx)
}

// memoryListener is a listener of a Network.
type memoryListener struct {
	*bufconn.Listener
	network *Network
	address string
}

// Close closes the listener and frees its address.
func (l *memoryListener) Close() error {
	l.network.mu.Lock()
	if l.network.listeners[l.address] == l {
		delete(l.network.listeners, l.address)
	}
	l.network.mu.Unlock()
	return l.Listener.Close()
}

// SetDeadline returns an error if the listener is closed, as other listeners do. It has no other effect.
func (l *memoryListener) SetDeadline(time.Time) error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.network.listeners[l.address] != l {
		return net.ErrClosed
	}
	return nil
}

// Addr returns the address of the listener.
func (l *memoryListener) Addr() net.Addr { return memoryAddr(l.address) }

type memoryAddr string

// Network returns "memory".
func (memoryAddr) Network() string { return "memory" }

// String returns the address.
func (a memoryAddr) String() string { return string(a) }

// errClosed is returned after a node has closed.
var errClosed = errors.New("embed: the node is closed")
