// Package testnode starts real nodes inside the process of a test. [Start] starts a single node,
// and [Cluster] several nodes that are connected in memory. [ForExamples] starts a node for the
// examples of a package, which use a client as any program would.
//
// The nodes use short timeouts, do not sync their files, and open no ports, except for examples.
// They can run in the virtual time of testing/synctest if they are started there. All their
// goroutines end before the test does, so goleak finds none.
//
// A [Group] is a cluster whose members a test stops and isolates. Package embed/coorddtest offers
// it to users. So this package and its imports must define no flags and change no global state.
package testnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
)

// Context returns a context for the calls of a test. It ends with the test, or after one minute.
func Context(t testing.TB) context.Context { return testbed.Context(t) }

// Start starts a cluster of one node and waits until it is ready. The node stops at the end of the
// test.
func Start(t testing.TB) *embed.Node {
	t.Helper()
	n := start(t, newConfig(t.TempDir()))
	t.Cleanup(func() { stop(t, n) })
	must.OK(t, n.WaitReady(Context(t)))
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
	ctx, cancel := context.WithTimeout(context.Background(), testbed.Timeout)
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
type Dial = testbed.Dial

// Cluster starts a cluster and waits until all nodes are ready. They stop at the end of the test.
// Their names are those of [Name], and their peer addresses are name:2380. Each node connects to
// the others with the function that links returns for it; dial connects through the network in
// memory.
func Cluster(t testing.TB, size int, links func(name string, dial Dial) Dial) []*embed.Node {
	t.Helper()
	return StartGroup(t, size, func(cfg *embed.Config) { cfg.PeerDialer = links(cfg.Name, cfg.PeerDialer) }).nodes
}

// Name returns the name of the node with index i in a cluster: m0, m1, and so on.
func Name(i int) string { return fmt.Sprintf("m%d", i) }

// newConfig returns the configuration of a node with a data directory.
func newConfig(dir string) *embed.Config {
	cfg := embed.NewTestConfig(dir)
	cfg.BcryptCost = 4 // the lowest; by default, each password takes a tenth of a second
	return cfg
}

// start starts a node.
func start(t testing.TB, cfg *embed.Config) *embed.Node {
	t.Helper()
	n, err := embed.Start(Context(t), cfg)
	if err != nil {
		t.Fatalf("cannot start member %s: %v", cfg.Name, err)
	}
	return n
}

// stop closes a node, which may be nil.
func stop(t testing.TB, n *embed.Node) {
	t.Helper()
	// A member that the test has removed from its cluster ends with an error.
	if err := n.Close(); err != nil && !errors.Is(err, embed.ErrRemoved) {
		t.Errorf("cannot close a node: %v", err)
	}
}
