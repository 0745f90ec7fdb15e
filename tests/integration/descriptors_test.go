package integration

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// TestFloodOfConnections floods a member that may open few files with connections on all of its
// URLs. The member must continue to serve clients and the other members, and to create WAL
// segments.
func TestFloodOfConnections(t *testing.T) {
	t.Parallel()
	const files, soft = 256, "64" // the soft limit is usually lower; Go's runtime raises it
	dir := t.TempDir()
	socket := func(m *cluster.Member) string { return filepath.Join(dir, m.Name) }
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			script := fmt.Sprintf(`ulimit -S -n %s && ulimit -H -n %d && exec "$0" "$@"`, soft, files)
			cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", script}, cmd.Args...)
			cmd.Args = append(cmd.Args, "--listen-client-http-urls", "unix://"+socket(m))
			return func() {}, nil
		}
	}, shortTimeouts...)
	c.Start(t)
	clients := make([]func(key, value string) error, c.Size())
	for i := range clients {
		cl := c.Etcd(t, i)
		clients[i] = func(key, value string) error {
			_, err := cl.Put(limited(t), key, value)
			return err
		}
		if err := clients[i]("before", ""); err != nil {
			t.Fatal(err)
		}
	}
	flooded := c.Leader(t)
	for _, to := range []struct{ network, address string }{
		{"tcp", strings.TrimPrefix(flooded.ClientURL, "http://")},
		{"tcp", strings.TrimPrefix(flooded.PeerURL, "http://")},
		{"unix", socket(flooded)},
	} {
		for range files {
			conn, err := net.Dial(to.network, to.address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
	}
	value := strings.Repeat("v", 1<<20)
	for i := range 3 * 50 { // several segments, up to the full size of 64 MB
		if err := clients[i%len(clients)](fmt.Sprintf("during/%d", i%10), value); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
	for _, m := range c.Members {
		if !m.Running() {
			t.Errorf("%s ended: %s", m.Name, cluster.Tail(m.Log(), 3))
		}
	}
	limits := string(must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/limits", flooded.Pid())))(t))
	if _, line, _ := strings.Cut(limits, "Max open files"); strings.Fields(line)[0] == soft {
		t.Error("the soft limit was not raised")
	}
}
