package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/tests/internal/sim"
)

// The hosts of the two clients.
const ourHost, etcdHost = "our client", "etcd's client"

const clientPort = ":2379"

// run is the cluster and the clients of one seed.
type run struct {
	t       *testing.T
	rng     *rand.Rand
	record  *sim.Record
	links   *testbed.Links
	group   *testnode.Group
	members []int // the indexes of those that were not removed
	ours    ours
	etcds   etcds
	plan    []string // the faults so far
	begun   time.Time

	clientLog *observer.ObservedLogs // that of our client

	noise, load, watches *loops                     // stop in this order
	seen                 map[string][]*atomic.Int64 // by host, the revisions that its watchers have reached
	holds                map[string]*atomic.Int64   // by contender, how often it has held the lock
}

// runSeed runs one seed in the virtual time of t, and adds its counts to sum.
func runSeed(t *testing.T, seed uint64, sum *sim.Stats) {
	r := &run{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), record: sim.NewRecord(seed), links: testbed.NewLinks(t), begun: time.Now(),
		noise: newLoops(), load: newLoops(), watches: newLoops(), seen: map[string][]*atomic.Int64{}, holds: map[string]*atomic.Int64{},
	}
	defer r.check(seed, sum)
	r.startMembers()
	r.connect()
	r.startLoad()
	// Any two successive seeds from an even one on have each fault.
	order := rand.New(rand.NewPCG(seed/2, 1)).Perm(len(faults))
	for _, i := range order[seed%2*episodes:][:episodes] {
		r.episode(faults[i])
	}
	r.noise.stop()
	r.awaitMembers()
	r.awaitLocks()
	r.load.stop()
	r.awaitExpiry()
	r.awaitClient(etcdHost)
	r.awaitClient(ourHost)
}

// check ends the clients, and checks their history.
func (r *run) check(seed uint64, sum *sim.Stats) {
	if r.t.Failed() && !r.record.Failed() {
		r.record.Violate("the test has failed")
	}
	r.noise.stop()
	r.load.cancel()
	r.watches.stop()
	if r.etcds.c != nil {
		_ = r.etcds.c.Close() // ends the calls that its mutex makes without a deadline
	}
	r.load.stop()
	result := r.record.Check()
	sum.Add(result.Stats)
	if result.Report != "" {
		r.t.Errorf("\nseed %d failed: after these faults\n%s\n\n%s", seed, strings.Join(r.plan, "\n"), result.Report)
	}
}

// note adds a line to the list of faults.
func (r *run) note(format string, args ...any) {
	r.plan = append(r.plan, fmt.Sprintf("%9.4fs ", time.Since(r.begun).Seconds())+fmt.Sprintf(format, args...))
}

// abort ends the seed with a violation.
func (r *run) abort(format string, args ...any) {
	r.record.Violate(format, args...)
	r.t.FailNow()
}

func (r *run) startMembers() {
	r.links.Impair(func(_, _ string) bool { return true }, testbed.Fault{Delay: upTo(r.rng, 3*time.Millisecond)})
	for i := range []int{3, 3, 3, 5}[r.rng.IntN(4)] {
		r.members = append(r.members, i)
	}
	shortLog := r.rng.IntN(2) == 0
	r.group = testnode.StartGroup(r.t, len(r.members), func(cfg *embed.Config) {
		cfg.Logger, cfg.PeerDialer = r.record.Logger(cfg.Name), r.links.Dialer(cfg.Name, cfg.PeerDialer)
		cfg.WatchProgressInterval, cfg.BatchInterval = time.Second, time.Second
		if shortLog {
			cfg.SnapshotCount, cfg.CatchUpEntries = 20, 5
		}
	})
	r.group.AwaitLevel()
}

// connect creates the clients.
func (r *run) connect() {
	dial := r.links.Dialer(ourHost, r.dial)
	var debug zapcore.Core
	debug, r.clientLog = observer.New(zap.DebugLevel)
	log := zap.New(zapcore.NewTee(r.record.Logger("client").Core(), debug))
	r.ours.c = must.Get(client.New(r.endpoints(), client.WithLogger(log),
		client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) })))(r.t)
	r.t.Cleanup(func() { must.OK(r.t, r.ours.c.Close()) })
	r.etcds.c = must.Get(clientv3.New(clientv3.Config{
		Endpoints: r.endpoints(), Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(r.links.Dialer(etcdHost, r.dial)), grpc.WithChainStreamInterceptor(withoutReplay)},
	}))(r.t)
}

// withoutReplay keeps gRPC from opening a stream again. It would hold a mutex while it connects, which
// stops the virtual clock.
func withoutReplay(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, d, conn, method, opts...)
	if err == nil {
		_ = s.Context() // has that effect
	}
	return s, err
}

func (r *run) client(host string) remote {
	if host == ourHost {
		return r.ours
	}
	return r.etcds
}

// dial connects to the gRPC server of a member.
func (r *run) dial(ctx context.Context, endpoint string) (net.Conn, error) {
	if n := r.group.Node(index(strings.TrimSuffix(endpoint, clientPort))); n != nil {
		return n.Dialer()(ctx, endpoint)
	}
	return nil, syscall.ECONNREFUSED
}

// index returns the index of the member on a host, or -1.
func index(host string) int {
	if digits, ok := strings.CutPrefix(host, "m"); ok {
		return must.Value(strconv.Atoi(digits))
	}
	return -1
}

func (r *run) endpoints() (all []string) {
	for _, i := range r.members {
		all = append(all, testnode.Name(i)+clientPort)
	}
	return all
}

// setMembers records a change of the members, and passes it to our client.
func (r *run) setMembers(members []int) {
	r.note("the members are %v", members)
	r.members = members
	must.OK(r.t, r.ours.c.SetEndpoints(r.endpoints()...))
}

// node returns a member that must run.
func (r *run) node(i int) *embed.Node {
	n := r.group.Node(i)
	if n == nil {
		r.abort("m%d has ended by itself", i)
	}
	return n
}
