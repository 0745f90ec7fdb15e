package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed/inproc"
	"github.com/coordd/coordd/internal/base/protocol"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/internal/base/workdir"
	"github.com/coordd/coordd/internal/forming/ownaddr"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/verify"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/server/audit"
	"github.com/coordd/coordd/server/backup"
	"github.com/coordd/coordd/server/httpapi/gateway"
	"github.com/coordd/coordd/server/rpc"
)

// Node is a running member. Create one with [Start]. Any goroutine may call its methods.
//
// # Lifecycle
//
// [Start] binds the listeners and opens the member. The node serves clients when the member is ready. Before that, it
// answers health checks, Status and metrics, and refuses other calls with the reason. Those calls first wait until the
// member has opened its data, and for two election timeouts more.
//
// The node ends when [Node.Close] or [Node.Leave] is called. It also ends when the member is removed from the cluster,
// or cannot continue because of an error, such as a failed disk. It ends in this order:
//
//  1. The health service reports NOT_SERVING.
//  2. The calls of Lead and WithLock with [Node.Client] are canceled, and have 5 s to release their locks.
//  3. Streams end, and their clients get the error that the server has stopped.
//  4. The listeners close, and calls in progress have 2 s to finish.
//  5. The member transfers leadership and closes.
//  6. The remaining connections are closed.
//
// Without a quorum, no lock can be released, and the node gives up on that after a second.
//
// When the channel of [Node.Done] is closed, no goroutine, file or port of the node is in use.
//
// # Goroutines
//
// One goroutine waits until the member is ready and serves it to clients. There is one more for each listener and
// protocol, which ends with its server. Other goroutines call Config.OnState, write each output of the text log, close
// the connections of revoked credentials, read the certificates for a report, and warn of a long start.
type Node struct {
	cfg   *Config
	typed *Config // cfg with the paths as the user has written them
	lg    *zap.Logger
	audit *audit.Log // nil if disabled
	// closeLog closes audit, and lg if the node has made it.
	closeLog func() error

	tls       security
	metrics   *registrations
	listeners *listeners
	memory    *bufconn.Listener // listener for connections of Dialer
	dialed    chan struct{}     // see service
	member    *server.Node
	services  *rpc.Services
	drain     *drain
	conn      *inproc.Conn
	web       *inproc.Conn // for HTTP clients, which need credentials
	client    *client.Client
	parent    *client.Client // of all clients of conn; unlike client, the program cannot close it
	front     *front         // serves the listeners
	leaders   leaders

	certificates certificateList                     // for reports
	checks       protocol.Attachable[*client.Client] // or nil

	stop     sync.Once
	stopping chan struct{} // closed by Close
	ready    chan struct{}
	done     chan struct{}
	err      error // valid when done is closed
}

// Open opens the store in the directory dir, which it creates if necessary. It returns when the
// store is ready. The store is a cluster of one member without listeners. Call [Node.Close] at the
// end. For other settings, or for a member of a larger cluster, use [Start].
//
// The store keeps all old versions of its keys, until they fill its quota. A program that keeps writing
// must call Compact of the client, or use Start with Config.AutoCompactionRetention.
func Open(ctx context.Context, dir string) (*Node, error) {
	if dir == "" {
		return nil, errors.New("embed: the path of the data directory is empty")
	}
	cfg := NewConfig()
	cfg.Dir = dir
	n, err := Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := n.WaitReady(ctx); err != nil {
		_ = n.Close() // WaitReady has returned its error
		return nil, err
	}
	return n, nil
}

// Start starts a member. It returns before the member has joined its cluster. Calls through
// [Node.Client] wait until it has. Call [Node.Close] at the end. Start does not change cfg. If ctx
// ends during the start, Start returns an error. Later, ctx has no effect on the node. After an
// error, nothing of the node is left.
//
// With Config.Join, Start returns when the member knows its cluster. The first start may have to wait
// for the other members. So a program that starts several of them must do that concurrently. The same holds
// for the first start on data directories of etcd, which the members take over together. A member with damaged
// files waits until the others have admitted it with a new id, see Config.KeepDamagedMember. After 5 s, even
// the default log says what the member waits for.
//
// These names replace those of etcd's package embed:
//
//	ConfigFromFile                  Load with --config-file
//	StartEtcd                       Start
//	Server.ReadyNotify, StopNotify  Node.WaitReady, Done
//	Server.MemberID, Leader         Node.ID, Leader
//	v3client.New                    Node.Client or Node.Dialer
//	UserHandlers                    Config.Handlers
//	ServiceRegister                 none: use another port
func Start(ctx context.Context, cfg *Config) (*Node, error) {
	n, err := prepare(ctx, cfg)
	if err != nil {
		return nil, err
	}
	go n.run() // ends with the node; Close waits for it
	return n, nil
}

// prepare does everything in Start that can fail.
func prepare(ctx context.Context, cfg *Config) (_ *Node, err error) {
	dir := cmp.Or(cfg.workDir, workdir.Current())
	defer func() { err = withWorkDir(err, dir) }()
	if err := thisPlatform.check(); err != nil {
		return nil, err
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg:      cfg.resolved(),
		lg:       cfg.Logger,
		closeLog: func() error { return nil },
		drain:    &drain{},
		memory:   bufconn.Listen(pipeBytes),
		dialed:   make(chan struct{}, 1),
		stopping: make(chan struct{}),
		ready:    make(chan struct{}),
		done:     make(chan struct{}),
	}
	if n.lg == nil {
		if n.lg, n.closeLog, err = defaultLogger(); err != nil {
			return nil, err
		}
	}
	defer func() {
		if err != nil {
			_ = n.closeLog() // the caller gets err
		}
	}()
	given, _ := cfg.mergeGroups() // Validate has reported the error
	guesser := given.newGuesser()
	if given.firstGuess, err = n.cfg.awaitAddress(ctx, guesser, n.lg); err != nil {
		return nil, err
	}
	n.typed = given.resolved()
	n.cfg = n.typed.anchored(dir)
	if err := n.cfg.checkPaths(n.lg); err != nil {
		for _, ln := range n.cfg.PeerListeners {
			_ = ln.Close() // may be closed already
		}
		return nil, err
	}
	if err := n.openAudit(); err != nil {
		return nil, err
	}
	if err := n.cfg.defaultMetrics(); err != nil {
		return nil, err
	}
	n.metrics = &registrations{Registerer: n.cfg.Registerer, grpcPrefix: n.cfg.GRPCMetricsPrefix}
	n.cfg.Registerer = n.metrics
	Log(n.lg, n.cfg.warnings())
	if err := n.open(ctx, guesser); err != nil {
		n.release()
		return nil, err
	}
	if err = ctx.Err(); err != nil { // the steps so far look at ctx only while they wait
		err = fmt.Errorf("embed: member %s was not started: %w", n.cfg.Name, err)
	} else {
		err = n.assemble()
	}
	if err != nil {
		err = errors.Join(err, n.member.Close())
		n.release()
		return nil, err
	}
	return n, nil
}

// open binds the listeners, answers there, and opens the member.
func (n *Node) open(ctx context.Context, guesser *ownaddr.Guesser) (err error) {
	c := n.cfg
	n.warnOfOpenDir()
	n.warnOfRoot()
	tls, err := newSecurity(c, n.lg)
	if err != nil {
		return err
	}
	if n.listeners, err = bind(ctx, c, tls, n.lg); err != nil {
		return err
	}
	n.listeners.advertise(c)
	if n.front, err = newFront(c, n.listeners, n.lg); err != nil {
		return err
	}
	n.front.warnOfLongStart(c.Name)
	if len(c.Discovery.Endpoints) > 0 {
		n.front.waitFor(func() string {
			return "it waits until all members of the new cluster are registered at --discovery-endpoints"
		})
	}
	if err := c.discover(ctx, n.lg); err != nil {
		return err
	}
	n.front.waitFor(func() string { return "" })
	n.lg.Info("starting an etcd server", zap.String("etcd-version", APIVersion), zap.String("coordd-version", Version),
		zap.String("name", c.Name), zap.String("data-dir", n.typed.Dir), zap.String("wal-dir", n.typed.WALDir),
		zap.Duration("heartbeat-interval", c.Heartbeat), zap.Duration("election-timeout", c.ElectionTimeout),
		zap.Strings("initial-advertise-peer-urls", c.AdvertisePeerURLs), zap.Strings("listen-peer-urls", c.ListenPeerURLs),
		zap.Strings("advertise-client-urls", c.AdvertiseClientURLs), zap.Strings("listen-client-urls", c.ListenClientURLs),
		zap.String("initial-cluster", c.InitialCluster), zap.String("initial-cluster-state", c.ClusterState),
		zap.String("initial-cluster-token", c.ClusterToken), zap.Strings("join", c.Join), zap.Int("expect", c.Expect), zap.Int64("quota-backend-bytes", c.QuotaBytes),
		zap.Uint("max-request-bytes", c.MaxRequestBytes), zap.Uint64("snapshot-count", c.SnapshotCount))
	member := n.serverConfig()
	member.PeerClientTLS = tls.dialPeers
	member.OnUsers = tls.secret.usersChanged
	if member.Archive, err = c.Archive.open(); err != nil {
		return err
	}
	member.Mistakes, member.Archive.Withhold = n.typed.mistakes(member.Archive.Archive)
	if err := tls.registerExpiry(c.Registerer); err != nil {
		return err
	}
	tls.warnOfExpiry(time.Now(), n.lg)
	n.tls = tls
	if member.Verify, err = verify.FromEnv(os.Getenv); err != nil {
		return err
	}
	if member.AutoCompaction, err = c.autoCompaction(); err != nil {
		return err
	}
	if n.member, err = server.Open(c.withGuesser(ctx, guesser, tls), member); err != nil {
		return err
	}
	n.front.waitFor(n.member.Waiting)
	n.restoreRecord()
	tls.secret.guard(n.member, tls.clients)
	c.updateMarker(n.lg)
	n.certificates.last.Store(n.readTLS())
	n.member.AddToReports(n.addToReport)
	return nil
}

// serverConfig returns the configuration of the member.
func (n *Node) serverConfig() server.Config {
	c := n.cfg
	var peers []net.Listener
	for _, l := range n.listeners.peer {
		peers = append(peers, l.Listener)
	}
	return server.Config{
		Name:                  c.Name,
		DataDir:               c.Dir,
		WALDir:                c.WALDir,
		InitialCluster:        c.InitialCluster,
		ClusterToken:          c.ClusterToken,
		NewCluster:            c.ClusterState == "new",
		Join:                  c.Join,
		Expect:                c.Expect,
		Replica:               c.Replica,
		LeaderPriority:        c.LeaderPriority,
		TakeoverWithout:       c.TakeoverWithout,
		PeerURLs:              c.AdvertisePeerURLs,
		ClientURLs:            c.AdvertiseClientURLs,
		ForceNewCluster:       c.ForceNewCluster,
		Tick:                  c.Heartbeat,
		ElectionTicks:         int(c.ElectionTimeout / c.Heartbeat),
		InitialTickAdvance:    c.InitialTickAdvance,
		PreVote:               c.PreVote,
		SnapshotCount:         c.SnapshotCount,
		CatchUpEntries:        c.CatchUpEntries,
		SnapshotRate:          int64(c.MaxSnapshotRate),
		MaxTxnKeys:            c.MaxTxnKeys,
		QuotaBytes:            c.QuotaBytes,
		MaxRequestBytes:       c.MaxRequestBytes,
		MaxLearners:           c.MaxLearners,
		VersionInterval:       c.DowngradeCheckTime,
		NoStrictChanges:       !c.StrictReconfigCheck,
		MaxFormatLevel:        member.Level(c.MaxFormatLevel),
		KeepPeerURLs:          c.KeepPeerURLs,
		KeepSlowLeader:        c.KeepSlowLeader,
		KeepDamagedMember:     c.KeepDamagedMember,
		RefuseWhenSlow:        c.RefuseWhenSlow,
		BatchInterval:         c.BatchInterval,
		BatchOps:              c.BatchOps,
		CompactionBatch:       c.CompactionBatch,
		Mlock:                 c.MemoryLock,
		StartDefrag:           int64(c.BootstrapDefragMegabyte) << 20,
		UnsafeNoFsync:         c.UnsafeNoFsync,
		WatchProgressInterval: c.WatchProgressInterval,
		WarnApply:             c.WarnApply,
		PeerListeners:         peers,
		PeerDialer:            c.PeerDialer,
		PlainSockets:          !c.enabled(directSockets),
		CorruptCheck:          c.CorruptCheckTime,
		CompactCheck:          c.CompactHashCheckTime,
		NoCompactCheck:        !c.enabled(compactHashCheck),
		InitialCheck:          c.enabled(initialCorruptCheck),
		NoLeaseCheckpoints:    !c.enabled(leaseCheckpoint),
		PriorityRevoke:        c.enabled(priorityRequest),
		NoWriteRetry:          !c.enabled(writeRetry),
		AuthToken:             c.anchoredTokens(),
		AuthTokenTTL:          time.Duration(c.AuthTokenTTL) * time.Second,
		BcryptCost:            int(c.BcryptCost),
		CertUsers:             c.ClientTLS.ClientCertAuth,
		FoundWithAuth:         c.hasSecret(),
		PeerOnlyTLS:           c.onlyTLS(),
		MemoryBytes:           c.MemoryBytes,
		Backup:                backup.Policy{Dir: c.Backup.Dir, Interval: c.Backup.Interval, Keep: int(c.Backup.Keep)},
		OnWait:                func(reason string) { n.front.waitFor(func() string { return reason }) },
		OnLeader:              n.leaders.set,
		Logger:                n.lg,
		Registerer:            c.Registerer,
	}
}

// assemble creates the services, the client and the servers.
func (n *Node) assemble() (err error) {
	c := n.cfg
	n.services, err = rpc.New(rpc.Config{
		Node:                 n.member,
		Leases:               n.member.Leases(),
		Credentials:          n.member.Access(),
		Hub:                  n.member.Hub(),
		ElectionTimeout:      c.ElectionTimeout,
		MaxRequestBytes:      c.MaxRequestBytes,
		MaxTxnOps:            c.MaxTxnOps,
		MaxResponseBytes:     c.MaxResponseBytes,
		MaxAllResponseBytes:  c.responseBytes(),
		MemoryBytes:          c.MemoryBytes,
		MaxClientCalls:       c.MaxClientCalls,
		MaxClientRequestRate: c.MaxClientRequestRate,
		MaxConcurrentStreams: c.MaxConcurrentStreams,
		KeepaliveMinTime:     c.KeepAliveMinTime,
		KeepaliveInterval:    forever(c.KeepAliveInterval),
		KeepaliveTimeout:     c.KeepAliveTimeout,
		WarnUnary:            c.WarnRequest,
		Registerer:           c.Registerer,
		ExtensiveMetrics:     c.Metrics == "extensive",
		Logger:               n.lg,
		Audit:                n.audit,
		Trace:                c.Trace,
	})
	if err != nil {
		return n.metrics.explain(err)
	}
	if err := registerGates(c.Registerer, c.FeatureGates); err != nil {
		return err
	}
	n.conn = inproc.New(inproc.Options{
		Ready:           n.front.started,
		Stream:          n.drain.intercept,
		MaxRequestBytes: int(c.MaxRequestBytes) + protocol.RequestOverhead,
	})
	n.services.RegisterTrusted(n.conn)
	n.web = inproc.New(inproc.Options{
		Stream:          n.drain.intercept,
		MaxRequestBytes: int(c.MaxRequestBytes) + protocol.RequestOverhead,
		Forwards:        true,
		Hold:            gateway.Hold,
	})
	n.services.Register(n.web)
	if n.parent, err = client.NewFromConn(n.conn); err != nil {
		return err
	}
	if n.client, err = client.NewFromConn(n.Conn(), client.WithLogger(n.lg.Named("client"))); err != nil {
		return err
	}
	if c.Checks != nil {
		collector := c.Checks(n.services.Describe)
		n.checks, _ = collector.(protocol.Attachable[*client.Client])
		if err := c.Registerer.Register(collector); err != nil {
			return fmt.Errorf("embed: registering the metrics of Config.Checks: %w", err)
		}
	}
	return n.front.attach(n)
}

// forever returns d, or the longest duration if d is 0. gRPC would replace 0 by its default.
func forever(d time.Duration) time.Duration {
	if d == 0 {
		return 1<<63 - 1
	}
	return d
}

// run waits until the member is ready, serves it to clients, and waits for the end of the node.
func (n *Node) run() {
	defer close(n.done)
	defer func() { _ = n.closeLog() }() // fails only if nobody reads the standard error
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() { n.tls.secret.closeRevoked(n.member.Ending(), n.tls.clients) })
	following.Go(n.keepRecord)
	life, end := context.WithCancel(context.Background())
	if n.checks != nil {
		n.checks.Attach(life, n.parent)
	}
	n.awaitReady()
	err := n.wait()
	end()
	if err != nil {
		n.lg.Error("a listener has failed; stopping the member", zap.Error(err))
	}
	n.err = withWorkDir(errors.Join(err, n.shutdown()), n.cfg.workDir)
}

// awaitReady waits until the member is ready or ends. Clients do not wait for a member that stands aside.
func (n *Node) awaitReady() {
	for {
		s, changed := n.member.FollowHealth()
		if s.Aside != "" {
			n.front.endStart()
		}
		select {
		case <-changed:
			continue
		case <-n.member.Ready():
			n.front.open()
			close(n.ready)
		case <-n.stopping:
		case <-n.member.Ending():
		}
		return
	}
}

// wait waits for the end of the node, and returns the error of a failed listener. Once a day, and
// when a certificate was replaced, it checks whether certificates expire.
func (n *Node) wait() error {
	day := time.NewTicker(24 * time.Hour)
	defer day.Stop()
	for {
		select {
		case <-n.stopping:
			return nil
		case <-n.member.Ending():
			return nil
		case err := <-n.front.failed:
			return err
		case now := <-day.C:
			n.tls.warnOfExpiry(now, n.lg)
		case <-n.tls.reloaded:
			n.tls.warnOfExpiry(time.Now(), n.lg)
		}
	}
}

// shutdown ends the node in the order that the comment of [Node] describes.
func (n *Node) shutdown() error {
	n.services.SetServing(false)
	n.warnOfLocks(n.releaseLocks(context.Background()))
	n.drain.run()
	n.services.EndWaits()
	_, _ = n.client.Close(), n.parent.Close() // return nil
	n.conn.Shutdown()
	n.web.Shutdown()
	n.front.drain(drainTimeout)
	err := n.member.Close()
	n.front.stop()
	n.services.Close()
	n.release()
	return errors.Join(err, n.conn.Close(), n.web.Close())
}

// drainTimeout is the time that calls in progress have to finish when the node closes.
const drainTimeout = 2 * time.Second

// release closes all listeners and removes the metrics.
func (n *Node) release() {
	if n.front != nil && n.front.service == nil {
		n.front.stop() // otherwise, shutdown has done it
	}
	if n.listeners != nil {
		n.listeners.close()
	} else {
		for _, ln := range n.cfg.PeerListeners { // bind was not called or has failed
			_ = ln.Close()
		}
	}
	_ = n.memory.Close() // returns nil
	n.metrics.remove()
}

// Ready returns a channel that is closed when this member has joined its cluster, knows a leader
// and serves its listeners. If the node ends before that, the channel is never closed, so wait for
// Done, too. It also stays open while the member stands aside. WaitReady reports both.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Done returns a channel that is closed when the node has ended completely, after Close or because
// of an error that Err returns.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that has ended the node. It is nil while the node runs, and after Close
// without an error.
func (n *Node) Err() error {
	select {
	case <-n.done:
		return n.err
	default:
		return nil
	}
}

// ErrAside means that a member serves nobody, because it may not belong to the real cluster. It keeps running. That
// can end by itself, but usually needs an operator.
var ErrAside = errors.New("stands aside")

// WaitReady waits until the node is ready, as described at Ready. It returns an error if the node
// or ctx ends before that. While the member stands aside, it returns at once with [ErrAside] and the reason.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		s, changed := n.member.FollowHealth()
		if s.Aside != "" {
			return fmt.Errorf("embed: member %s %w: %s", n.cfg.Name, ErrAside, s.Aside)
		}
		select {
		case <-changed:
		case <-n.ready:
			return nil
		case <-n.done:
			return errors.Join(errClosed, n.err)
		case <-ctx.Done():
			return fmt.Errorf("embed: member %s is not ready: check that a majority of the members runs (%s): %w",
				n.cfg.Name, cmp.Or(s.Absent(), "it is starting"), ctx.Err())
		}
	}
}

// Close ends the node and waits until it has ended completely. The member stays in its cluster; see
// [Node.Leave]. Close may be called at any time, more than once, and on a nil Node. It returns the
// error of Err.
//
// Close first cancels the calls of concurrency.Lead and concurrency.WithLock that use [Node.Client].
// Each releases its lock when its function has returned, so another process continues at once. Close
// waits up to 5 s for that. Then it ends streams, gives calls in progress 2 s to finish, and
// transfers the leadership of the cluster to another member.
//
// All other leases expire after their time to live, because their work may still run. That includes
// the lock of a function that has not returned, such as one that calls Close itself. Without a
// quorum, no lock can be released.
func (n *Node) Close() error {
	if n == nil {
		return nil
	}
	n.stop.Do(func() { close(n.stopping) })
	<-n.done
	return n.err
}

// Client returns a client of this node, which needs no socket. Its calls wait until the node is
// ready, or until their contexts end. Close of the node closes the client. The client needs no
// credentials and may do everything, also if authentication is enabled.
//
// If the quota is full, its Compact returns when writes can use the freed space.
func (n *Node) Client() *client.Client { return n.client }

// Conn returns the connection of Client. Use it for clients with other options (client.NewFromConn)
// and for generated clients. After Close, its calls fail with the code Unavailable.
func (n *Node) Conn() grpc.ClientConnInterface { return ownConn{n.conn, n} }

// Dialer returns a function that connects gRPC clients to this node in memory. It ignores the
// address:
//
//	grpc.NewClient("passthrough:///node", grpc.WithContextDialer(node.Dialer()), …)
//
// This is the configuration for etcd's client:
//
//	clientv3.Config{
//		Endpoints:   []string{"node"},
//		DialOptions: []grpc.DialOption{grpc.WithContextDialer(node.Dialer())},
//	}
//
// Connections wait until the node is ready. Like clients from the network, these clients need
// credentials if authentication is enabled.
func (n *Node) Dialer() func(ctx context.Context, address string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) {
		select {
		case <-n.done:
			return nil, errClosed
		default:
			wakeup.Send(n.dialed)
			return n.memory.DialContext(ctx)
		}
	}
}

// ID returns the id of this member.
func (n *Node) ID() uint64 { return n.member.ID() }

// ClusterID returns the id of the cluster.
func (n *Node) ClusterID() uint64 { return n.member.ClusterID() }

// Leader returns the id of the leader, or 0 if this member knows none. See also LeaderChanges.
func (n *Node) Leader() uint64 { return n.member.Leader() }

// ClientURLs returns the URLs of the client listeners. A configured port 0 is replaced by the
// actual port.
func (n *Node) ClientURLs() []string {
	var all []string
	for _, l := range n.listeners.clients {
		all = append(all, l.url)
	}
	return all
}
