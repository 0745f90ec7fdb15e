// Package testnode starts real nodes inside the process of a test. [Start] starts a single node,
// and [Cluster] several nodes that are connected in memory. [ForExamples] starts a node for the
// examples of a package, which use a client as any program would.
//
// The nodes use short timeouts, do not sync their files, and open no ports, except for examples.
// They can run in the virtual time of testing/synctest if they are started there. All their
// goroutines end before the test does, so goleak finds none.
package testnode

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
)

// timeout is long enough for everything that a test waits for, also on a busy machine.
const timeout = time.Minute

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Context returns a context for the calls of a test. It ends with the test, or after one minute.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// Start starts a cluster of one node and waits until it is ready. The node stops at the end of the
// test.
func Start(t testing.TB) *embed.Node {
	t.Helper()
	n := start(t, embed.NewTestConfig(t.TempDir()))
	await(t, n)
	return n
}

// ForExamples returns the tests of a package, with a node for its examples. While the tests run,
// endpoints contains the address of the node. In a program, it would contain those of a cluster.
// Use ForExamples in TestMain.
func ForExamples(m *testing.M, endpoints *[]string) *Examples { return &Examples{m, endpoints} }

// Examples are the tests of a package with examples.
type Examples struct {
	m         *testing.M
	endpoints *[]string
}

// Run starts the node, runs the tests and stops the node. It returns the exit code of the tests, and
// panics after an error of the node.
func (e *Examples) Run() int {
	dir, err := os.MkdirTemp("", "coordd-example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	cfg := embed.NewTestConfig(dir)
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	n, err := embed.Start(ctx, cfg)
	if err == nil {
		err = n.WaitReady(ctx)
	}
	if err != nil {
		panic(err)
	}
	defer n.Close()
	*e.endpoints = n.ClientURLs()
	return e.m.Run()
}

// Dial is a function that opens a connection to a node.
type Dial func(ctx context.Context, address string) (net.Conn, error)

// Cluster starts a cluster and waits until all nodes are ready. They stop at the end of the test.
// Their names are those of [Name], and their peer addresses are name:2380. Each node connects to
// the others with the function that links returns for it; dial connects through the network in
// memory.
func Cluster(t testing.TB, size int, links func(name string, dial Dial) Dial) []*embed.Node {
	t.Helper()
	network := embed.NewNetwork()
	var initial []string
	for i := range size {
		initial = append(initial, fmt.Sprintf("%s=http://%[1]s:2380", Name(i)))
	}
	var nodes []*embed.Node
	for i := range size {
		ln, err := network.Listen(Name(i) + ":2380")
		if err != nil {
			t.Fatal(err)
		}
		cfg := embed.NewTestConfig(t.TempDir())
		// Short timeouts cause elections on a busy machine, and each heartbeat costs time in a
		// virtual clock.
		cfg.Heartbeat, cfg.ElectionTimeout = 10*cfg.Heartbeat, 10*cfg.ElectionTimeout
		cfg.Name, cfg.PeerListeners, cfg.PeerDialer = Name(i), []net.Listener{ln}, links(Name(i), network.Dial)
		cfg.AdvertisePeerURLs, cfg.InitialCluster = []string{"http://" + Name(i) + ":2380"}, strings.Join(initial, ",")
		nodes = append(nodes, start(t, cfg))
	}
	for _, n := range nodes {
		await(t, n)
	}
	return nodes
}

// Name returns the name of the node with index i in a cluster: m0, m1, and so on.
func Name(i int) string { return fmt.Sprintf("m%d", i) }

// start starts a node that stops at the end of the test.
func start(t testing.TB, cfg *embed.Config) *embed.Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cfg.BcryptCost = 4 // the lowest; by default, each password takes a tenth of a second
	n, err := embed.Start(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// A member that the test has removed from its cluster ends with an error.
		if err := n.Close(); err != nil && !strings.Contains(err.Error(), "permanently removed") {
			t.Errorf("cannot close a node: %v", err)
		}
	})
	return n
}

// await waits until a node is ready.
func await(t testing.TB, n *embed.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
}
