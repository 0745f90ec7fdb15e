package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// Writers count with plain puts while each member is killed, the leader first. No put fails, and none runs twice.
func TestNobodyNoticesKills(t *testing.T) {
	t.Parallel()
	cl := cluster.New(t, 3, "--unsafe-no-fsync") // a killed process loses no written data
	cl.AwaitLevel(t)
	c := cl.Native(t)
	var acknowledged [8]atomic.Int64
	var writers sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for i := range acknowledged {
		writers.Go(func() {
			for running.Err() == nil {
				ctx, cancel := context.WithTimeout(context.Background(), 2*cluster.StartLimit)
				_, err := c.Put(ctx, fmt.Sprint(i), "")
				if cancel(); err != nil {
					t.Error(err)
					return
				}
				acknowledged[i].Add(1)
			}
		})
	}
	progress := func() {
		want := acknowledged[0].Load() + 30
		cluster.Eventually(t, cluster.StartLimit, func() error {
			if got := acknowledged[0].Load(); got < want && !t.Failed() {
				return fmt.Errorf("%d writes, want %d", got, want)
			}
			return nil
		})
	}
	for _, m := range append([]*cluster.Member{cl.Leader(t)}, cl.Members...) {
		progress()
		m.Kill()
		progress()
		m.Restart(t)
	}
	stop()
	writers.Wait()
	for i := range acknowledged {
		if got := must.Get(c.Get(limited(t), fmt.Sprint(i)))(t).Kvs[0].Version; got != acknowledged[i].Load() {
			t.Errorf("version %d after %d acknowledged puts", got, acknowledged[i].Load())
		}
	}
}

// etcd's client can send a key, also through a proxy, and the key outlasts a crash.
func TestIdempotencyKeyThroughProxy(t *testing.T) {
	t.Parallel()
	cl := cluster.New(t, 1)
	cl.AwaitLevel(t)
	address, _ := startProxy(t, "--endpoints", strings.Join(cl.Endpoints(), ","))
	proxied := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{address}}))(t)
	defer proxied.Close()
	ctx := metadata.AppendToOutgoingContext(limited(t), "Idempotency-Key", "a")
	first := must.Get(proxied.Put(ctx, "k", "v"))(t)
	cl.Members[0].Kill()
	cl.Members[0].Restart(t)
	if again := must.Get(cl.Etcd(t).Put(ctx, "k", "v"))(t); again.Header.Revision != first.Header.Revision {
		t.Errorf("revisions %d and %d", first.Header.Revision, again.Header.Revision)
	}
}
