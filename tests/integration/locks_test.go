package integration

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// holderURL is the environment variable that makes the test binary a client that holds a lock.
const holderURL = "COORDD_TEST_HOLDER_URL"

// TestFrozenProcessLosesLock stops a process that holds a lock without a lease of its own. Its
// connection stays open. Another client must get the lock.
func TestFrozenProcessLosesLock(t *testing.T) {
	if url := os.Getenv(holderURL); url != "" {
		must.Get(lockAt(t, url))(t)
		fmt.Println("held")
		<-t.Context().Done() // the process is killed
	}
	t.Parallel()
	m, _ := single(t)
	holder := exec.Command(os.Args[0], "-test.run=^TestFrozenProcessLosesLock$")
	holder.Env = append(os.Environ(), holderURL+"="+m.ClientURL, "COORDD_BINARY="+cluster.Program(t))
	holder.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out := must.Get(holder.StdoutPipe())(t)
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = holder.Process.Kill()
		_ = holder.Wait() // reports that the process was killed
	}()
	text := make([]byte, len("held"))
	if _, err := io.ReadFull(out, text); err != nil || string(text) != "held" {
		t.Fatalf("the holder reports %q: %v", text, err)
	}
	if err := holder.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	must.Get(lockAt(t, m.ClientURL))(t)
}

// TestLocksOfTimedOutCalls makes calls that time out at any moment, while the members that serve them
// are frozen, killed and restarted. All calls share the connections of a client that lives. Nobody
// else holds a lock in the end than the one caller that knows of its lock.
func TestLocksOfTimedOutCalls(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	var conns []*grpc.ClientConn
	for _, m := range c.Members {
		conns = append(conns, dial(t, m.ClientURL))
	}
	lock := func(member int, name string, timeout time.Duration) (*lockpb.LockResponse, error) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return services.NewLockClient(conns[member]).Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Ttl: 3})
	}
	// Its session must outlast the pauses of a leader.
	known := must.Get(services.NewLockClient(conns[0]).Lock(limited(t), &lockpb.LockRequest{Name: []byte("known"), Ttl: 6}))(t)
	var calls sync.WaitGroup
	var timedOut atomic.Int64
	stop := make(chan struct{})
	for worker := range 30 {
		calls.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				member := 1 + worker%2
				r, err := lock(member, fmt.Sprint("l/", rand.IntN(200)), rand.N(4*time.Second>>rand.IntN(12)))
				if err != nil {
					timedOut.Add(1)
					continue
				}
				// The lock is released at another member. If that fails, it ends with the session.
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				_, err = services.NewLockClient(conns[0]).Unlock(ctx, &lockpb.UnlockRequest{Key: r.Key, FencingToken: r.FencingToken})
				cancel()
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range 6 {
		m := c.Members[1+i%2]
		time.Sleep(time.Second)
		m.Pause()
		time.Sleep(1500 * time.Millisecond)
		m.Resume()
		if i >= 4 {
			m.Kill()
			m.Restart(t)
		}
	}
	close(stop)
	calls.Wait()
	t.Logf("%d calls timed out or failed", timedOut.Load())
	etcd := c.Etcd(t, 0)
	cluster.Eventually(t, time.Minute, func() error {
		r, err := etcd.Get(t.Context(), "l/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err == nil && r.Count > 0 {
			err = fmt.Errorf("%d owner keys are left, such as %q", r.Count, r.Kvs[0].Key)
		}
		return err
	})
	r := must.Get(etcd.Get(t.Context(), string(known.Key)))(t)
	if r.Count != 1 || r.Kvs[0].CreateRevision != known.FencingToken {
		t.Error("the caller that knows of its lock has lost it")
	}
}

// lockAt acquires a lock with a TTL of three seconds, which the server renews.
func lockAt(t *testing.T, url string) (*lockpb.LockResponse, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return services.NewLockClient(dial(t, url)).Lock(ctx, &lockpb.LockRequest{Name: []byte("l"), Ttl: 3})
}

// dial returns a connection to a member.
func dial(t *testing.T, url string) *grpc.ClientConn {
	conn := must.Get(grpc.NewClient(strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
