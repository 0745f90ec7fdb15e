package clients

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/tests/cluster"
)

// needNode does not name Debian's package, because its Node.js is too old.
func needNode(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("node"); err != nil {
		missing(t, "Node.js 26; run bash .ci/programs node, and add the folder that it prints to PATH")
	}
}

// TestNode runs the tests of node/main.js.
func TestNode(t *testing.T) {
	t.Parallel()
	needNode(t)
	if _, err := os.Stat("node/node_modules/etcd3"); err != nil {
		missing(t, "the npm package etcd3; run npm ci in tests/clients/node")
	}
	c := cluster.New(t, 3)
	for _, name := range []string{"values", "leases", "locks", "election", "auth"} {
		t.Run(name, func(t *testing.T) {
			run(t, "node", append([]string{"node/main.js", name}, c.Endpoints()...)...)
		})
	}
	t.Run("watch", func(t *testing.T) { watchThroughKill(t, c) })
}

// TestNodeProtos runs node/protos.js, whose packages the package etcd3 needs, too.
func TestNodeProtos(t *testing.T) {
	t.Parallel()
	needNode(t)
	if _, err := os.Stat("node/node_modules/@grpc/proto-loader"); err != nil {
		missing(t, "the npm package @grpc/proto-loader; run npm ci in tests/clients/node")
	}
	m := cluster.New(t, 1).Members[0]
	example := command(t, "node", "node/protos.js")
	example.Env = append(os.Environ(), "ENDPOINT="+strings.TrimPrefix(m.ClientURL, "http://"))
	const want = "written under the lock: true\n"
	const event = "PUT reports/today = done\n"
	if out, err := example.CombinedOutput(); err != nil || string(out) != want+event && string(out) != event+want {
		t.Errorf("%v\n%s", err, out)
	}
}

// watchThroughKill kills the leader while a client watches, and expects that the client sees every event.
func watchThroughKill(t *testing.T, c *cluster.Cluster) {
	watcher := command(t, "node", append([]string{"node/main.js", "watch"}, c.Endpoints()...)...)
	watcher.Stderr = os.Stderr
	out, err := watcher.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watcher.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "watching\n" {
		t.Fatalf("the watcher printed %q: %v", line, err)
	}
	c.Leader(t).Kill()
	etcd := c.Etcd(t)
	for i := range 50 {
		put(t, etcd, fmt.Sprintf("watched/%d", i+1), "x")
	}
	if err := watcher.Wait(); err != nil {
		t.Errorf("the watcher failed: %v", err)
	}
}

// put writes a key that does not exist, and tries again until the write is known to have succeeded.
func put(t *testing.T, etcd *clientv3.Client, key, value string) {
	t.Helper()
	cluster.Eventually(t, limit, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		absent := clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
		_, err := etcd.Txn(ctx).If(absent).Then(clientv3.OpPut(key, value)).Commit()
		return err
	})
}
