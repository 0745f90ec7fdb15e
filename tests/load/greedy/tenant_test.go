package greedy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// The keys of the greedy tenant.
const (
	smallPrefix, smallKeys = "/a/small/", 100_000
	largePrefix, largeKeys = "/a/large/", 100
	largeBytes             = 750_000
)

// costly is a request of the greedy tenant.
type costly struct {
	name string
	op   clientv3.Op
}

func txnOf(ops ...clientv3.Op) clientv3.Op { return clientv3.OpTxn(nil, ops, nil) }

// costlyRequests returns most kinds twice: with as much work as the members accept, and with far more.
func costlyRequests(lease clientv3.LeaseID) (all []costly) {
	times := func(n int, op clientv3.Op) clientv3.Op { return txnOf(slices.Repeat([]clientv3.Op{op}, n)...) }
	compare := func(c clientv3.Cmp) clientv3.Op { return clientv3.OpTxn([]clientv3.Cmp{c.WithPrefix()}, nil, nil) }
	list := func(o ...clientv3.OpOption) clientv3.Op {
		return clientv3.OpGet(smallPrefix, append(o, clientv3.WithPrefix())...)
	}
	for _, x := range []struct {
		name     string
		accepted int
		op       clientv3.Op
	}{
		{"compares", 7, compare(clientv3.Compare(clientv3.ModRevision(smallPrefix), ">", 0))},
		{"compares-of-values", 3, compare(clientv3.Compare(clientv3.Value(smallPrefix), "!=", "x"))},
		{"reads", 3, list()},
		{"sorts", 2, list(clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(1))},
		{"filters", 3, list(clientv3.WithMaxModRev(1))},
		{"counts-of-the-past", 7, list(clientv3.WithCountOnly(), clientv3.WithRev(1))},
	} {
		all = append(all, costly{x.name, txnOf(times(x.accepted, x.op))}, costly{"too-many-" + x.name, times(60, times(60, x.op))})
	}
	var keep []clientv3.Op
	for i := range largeKeys {
		keep = append(keep, clientv3.OpPut(fmt.Sprint(largePrefix, i), "", clientv3.WithIgnoreValue()))
	}
	return append(all,
		costly{"empty-ranges-of-the-past", times(60, times(60, clientv3.OpGet("/a/none", clientv3.WithPrefix(), clientv3.WithRev(1))))},
		costly{"puts-with-a-large-lease", clientv3.OpPut("/a/leased", "", clientv3.WithLease(lease))},
		costly{"too-many-kept-values", txnOf(keep...)},
		costly{"kept-values", txnOf(keep[:23]...)},
		costly{"puts-above-the-quota", clientv3.OpPut("/a/more", strings.Repeat("v", largeBytes))},
		costly{"deletions", times(60, times(60, clientv3.OpDelete(smallPrefix, clientv3.WithPrefix())))},
	)
}

func TestGreedyTenant(t *testing.T) {
	if !*measure {
		t.Skip("a measurement, which takes a minute: set -measure")
	}
	cluster.WithoutSelfChecks(t)
	c := cluster.New(t, 3)
	c.AwaitLevel(t)
	addTenants(t, c)
	greedy, other := login(t, c, "a"), login(t, c, "b")
	requests := costlyRequests(fillTenant(t, greedy))
	lease := keepLease(t, other)
	for _, r := range requests {
		t.Run(r.name, func(t *testing.T) {
			var load, puts latencies
			var clients sync.WaitGroup
			load.failed, puts.failed = map[string]int{}, map[string]int{}
			loading, stop := context.WithTimeout(t.Context(), *hold)
			defer stop()
			for range 12 {
				clients.Go(func() { repeat(t.Context(), loading.Done(), greedy, r.op, &load) })
			}
			ended := make(chan struct{})
			go func() { clients.Wait(); close(ended) }()
			repeat(t.Context(), ended, other, clientv3.OpPut("/b/k", "v"), &puts)
			if slices.Max(puts.took) >= time.Second || len(puts.failed) > 0 {
				t.Error("a put of the other tenant has failed or taken a second")
			}
			if lease.lost(t) {
				t.Error("the other tenant has lost its lease")
			}
			t.Logf("greedy: %.170s", load.report())
			t.Logf("other:  %s", puts.report())
		})
	}
}

// repeat sends a request until stop is closed. It waits for the last answer.
func repeat(ctx context.Context, stop <-chan struct{}, c *clientv3.Client, op clientv3.Op, l *latencies) {
	for {
		begin := time.Now()
		_, err := c.Do(ctx, op)
		l.add(time.Since(begin), err)
		select {
		case <-stop:
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// addTenants adds the users a and b with their prefixes, and enables authentication.
func addTenants(t *testing.T, c *cluster.Cluster) {
	const tenant = "tenant add @:pw --prefix /@/ --bytes 256MiB\n"
	script := strings.ReplaceAll(tenant, "@", "a") + strings.ReplaceAll(tenant, "@", "b") + "user add root:pw\nauth enable"
	for line := range strings.Lines(script) {
		if r := cluster.Run(t, time.Minute, append(strings.Fields(line), "--endpoints", c.Endpoints()[0])...); r.Code != 0 {
			t.Fatalf("%s: %+v", line, r)
		}
	}
}

func login(t *testing.T, c *cluster.Cluster, user string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Username: user, Password: "pw", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// fillTenant writes the keys of the greedy tenant, and returns the lease of the small ones.
func fillTenant(t *testing.T, c *clientv3.Client) clientv3.LeaseID {
	lease, err := c.Grant(t.Context(), 3600)
	if err != nil {
		t.Fatal(err)
	}
	var small, requests []clientv3.Op
	for i := range smallKeys {
		small = append(small, clientv3.OpPut(fmt.Sprint(smallPrefix, i), "v", clientv3.WithLease(lease.ID)))
	}
	for ops := range slices.Chunk(small, 128) {
		requests = append(requests, txnOf(ops...))
	}
	for i := range largeKeys {
		requests = append(requests, clientv3.OpPut(fmt.Sprint(largePrefix, i), strings.Repeat("v", largeBytes)))
	}
	for _, op := range requests {
		if _, err := c.Do(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	return lease.ID
}
