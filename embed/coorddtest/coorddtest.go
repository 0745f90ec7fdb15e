// Package coorddtest runs real members inside a test, and lets the test stop and isolate them.
//
//	cluster := coorddtest.Start(t, 3)
//	go service(t.Context(), cluster.Node(0).Client())
//	cluster.Isolate(0) // the service loses its locks
//
// The members are connected in memory, open no ports and skip fsync. Tests may run in parallel.
// Members have the default timeouts, and write their errors to the log of the test.
//
// # Virtual time
//
// Call [Start] inside synctest.Test, with the t of that function. The test can then sleep through
// elections and TTLs, and a busy machine causes no timeout. The clock stands still while a
// goroutine waits for a real socket, so do not configure listeners there. Members always have
// timers, so synctest reports no deadlock: give each wait a deadline.
// A virtual hour still takes seconds.
//
// A watch of etcd's client also stops the clock, and so does a wait for one of its locks. Test those in
// real time.
//
// # Goroutines
//
// Like t.Fatal, the methods of [Cluster] belong to the goroutine of the test, which they end after
// an error or a minute of waiting. Any goroutine may call Dial and Endpoints, and Node for a
// running member.
package coorddtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Cluster is the cluster of one test. Members have indexes from 0, and the names m0, m1 and so on.
type Cluster struct {
	t         testing.TB
	group     *testnode.Group
	endpoints []string
	virtual   bool        // whether it has started in virtual time
	ended     atomic.Bool // whether its test has ended
}

// Start starts a cluster of size members, and waits until they are ready. The members stop, and
// their data is deleted, in the cleanup of the test.
//
// The functions in configure are called once for each member. They may change settings such as the
// quota or the logger, but not its name or how it finds the other members. A secret enables
// authentication, so that clients other than those of the nodes need a password.
func Start(t testing.TB, size int, configure ...func(*embed.Config)) *Cluster {
	t.Helper()
	if size < 1 {
		t.Fatalf("coorddtest: cannot start %d members: use 1, or 3 to test failures", size)
	}
	c := &Cluster{t: t, virtual: testbed.Virtual()}
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	c.group = testnode.StartGroup(t, size, func(cfg *embed.Config) {
		t.Helper()
		c.endpoints = append(c.endpoints, cfg.Name+":2379")
		cfg.Logger = embed.FromSlog(log.With("member", cfg.Name))
		c.configure(cfg, configure)
	})
	t.Cleanup(func() { c.ended.Store(true) })
	c.group.AwaitLevel()
	return c
}

// configure applies the changes of the user, and refuses those with which the test would hang.
func (c *Cluster) configure(cfg *embed.Config, changes []func(*embed.Config)) {
	c.t.Helper()
	place := func() string {
		return fmt.Sprint(cfg.Name, cfg.Join, cfg.InitialCluster, cfg.ListenPeerURLs, cfg.AdvertisePeerURLs)
	}
	before := place()
	for _, change := range changes {
		change(cfg)
	}
	if place() != before {
		c.t.Fatal("coorddtest: Start connects the members: do not change Name, Join, InitialCluster or the peer URLs")
	}
	if urls := slices.Concat(cfg.ListenClientURLs, cfg.ListenClientHTTPURLs, cfg.ListenMetricsURLs); c.virtual && len(urls) > 0 {
		c.t.Fatalf("coorddtest: a listener at %s would stop the clock of synctest: use Client or Dial, or test in real time", urls[0])
	}
}

// Node returns a running member. Its client is that of a program which embeds the member: it is
// isolated and closed with the member. After [Cluster.Restart], call Node again.
func (c *Cluster) Node(i int) *embed.Node {
	c.t.Helper()
	c.checkMember(i)
	n := c.group.Node(i)
	if n == nil {
		c.t.Fatalf("coorddtest: member %d has stopped: call Restart first", i)
	}
	return n
}

// Client returns a new client of all members, as another process would have it. It continues with
// another member if one fails, and is closed in the cleanup of the test.
func (c *Cluster) Client(opts ...client.Option) *client.Client {
	c.t.Helper()
	c.checkTest()
	dialer := client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Dial(ctx, address)
	})
	remote, err := client.New(c.Endpoints(), append([]client.Option{dialer}, opts...)...)
	if err != nil {
		c.t.Fatalf("coorddtest: cannot create a client: %v", err)
	}
	c.t.Cleanup(func() { _ = remote.Close() }) // returns nil
	return remote
}

// Endpoints returns the addresses of the members, by index. Only [Cluster.Dial] reaches them.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.endpoints) }

// Dial connects a gRPC client to an endpoint, without TLS. etcd's client needs this:
//
//	clientv3.Config{
//		Endpoints:   cluster.Endpoints(),
//		DialOptions: []grpc.DialOption{grpc.WithContextDialer(cluster.Dial)},
//	}
func (c *Cluster) Dial(ctx context.Context, endpoint string) (net.Conn, error) {
	i := slices.Index(c.endpoints, endpoint)
	if i < 0 {
		return nil, fmt.Errorf("coorddtest: no member has the endpoint %q: use one of %v", endpoint, c.endpoints)
	}
	n := c.group.Node(i)
	if n == nil {
		return nil, fmt.Errorf("coorddtest: member %d has stopped: %w", i, syscall.ECONNREFUSED)
	}
	return n.Dialer()(ctx, endpoint)
}

// Stop stops a member in order, as [embed.Node.Close] does. To leave its locks behind as a crash
// would, isolate it first.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	c.checkMember(i)
	c.group.Stop(i)
}

// Restart stops a member if it runs, and starts it on its data. If the member reaches a majority,
// Restart waits until it is ready. An isolated member stays isolated.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	c.checkMember(i)
	c.group.Restart(i)
}

// Isolate cuts a member off from the other members until [Cluster.Heal]. Clients still reach it.
func (c *Cluster) Isolate(i int) {
	c.t.Helper()
	c.checkMember(i)
	if len(c.endpoints) == 1 {
		c.t.Fatal("coorddtest: a single member needs no others, so Isolate has no effect: call Stop, or start 3 members")
	}
	c.group.Bed.Cut(testnode.Name(i))
}

// Heal ends the isolation of a member. It does not wait until the member has caught up.
func (c *Cluster) Heal(i int) {
	c.t.Helper()
	c.checkMember(i)
	c.group.Bed.Heal(testnode.Name(i))
}

// Leader returns the index of the Raft leader. It waits until all running members that are not
// isolated follow the same one of them. They must be a majority.
func (c *Cluster) Leader() (leader int) {
	c.t.Helper()
	c.checkTest()
	nodes := c.group.Quorum()
	if nodes == nil {
		c.t.Fatal("coorddtest: too many members are stopped or isolated to have a leader: call Restart or Heal first")
	}
	testbed.Until(c.t, "a leader", func() bool {
		votes := map[uint64]int{}
		for _, n := range nodes {
			votes[n.Leader()]++
		}
		for leader = range nodes {
			if votes[nodes[leader].ID()] == len(nodes) {
				return true
			}
		}
		return false
	})
	return leader
}

// Expire ends a session at once by revoking its lease, which deletes its keys. name is a key with
// that lease, or else a lock or an election, all of whose holders lose their sessions. The owner
// notices the loss later, as it would after a long pause. For the instance that runs shard 3 of 16
// in the group "workers", pass "workers.group/claims/16/3".
func (c *Cluster) Expire(name string) {
	c.t.Helper()
	ctx, root := testbed.Context(c.t), c.Node(c.Leader()).Client()
	leases, err := leasesOf(ctx, root, name)
	for _, id := range leases {
		if _, failure := root.Revoke(ctx, id); !errors.Is(failure, errs.ErrLeaseNotFound) {
			err = errors.Join(err, failure)
		}
	}
	if err != nil {
		c.t.Fatalf("coorddtest: cannot expire %q: %v", name, err)
	}
}

// leasesOf returns the lease of a key, or else those of the holders of a lock.
func leasesOf(ctx context.Context, c *client.Client, name string) (leases []client.LeaseID, _ error) {
	key, err := c.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(key.Kvs) > 0 && key.Kvs[0].Lease != 0 {
		return []client.LeaseID{client.LeaseID(key.Kvs[0].Lease)}, nil
	}
	lock, err := c.ListLocks(ctx, name, 1)
	if err != nil {
		return nil, err
	}
	for _, holder := range lock.Holders {
		if holder.Lease != 0 && !holder.Guard {
			leases = append(leases, client.LeaseID(holder.Lease))
		}
	}
	if leases == nil {
		return nil, errors.New("it is neither a key with a lease nor a held lock: check the name, or wait until its owner has it")
	}
	return leases, nil
}

// checkTest panics if another test uses the cluster. t.Fatal would fail the wrong test.
func (c *Cluster) checkTest() {
	if c.ended.Load() {
		panic("coorddtest: the cluster has ended with " + c.t.Name() + ": call Start in each test")
	}
	if !c.virtual && testbed.Virtual() {
		panic("coorddtest: the cluster runs in real time: call Start inside synctest.Test")
	}
}

// checkMember fails the test unless the caller may use a member with this index.
func (c *Cluster) checkMember(i int) {
	c.t.Helper()
	c.checkTest()
	if i < 0 || i >= len(c.endpoints) {
		c.t.Fatalf("coorddtest: there is no member %d: the indexes are 0 to %d", i, len(c.endpoints)-1)
	}
}
