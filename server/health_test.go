package server

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/httpapi"
	"github.com/coordd/coordd/server/integrity"
	"github.com/coordd/coordd/server/rpc"
	"github.com/coordd/coordd/watch"
)

// answers is a row of the table in docs/monitoring.md.
type answers struct {
	ready, healthy, reads bool
	reason                string // a part of the errors in the status
}

// serve starts the services of n. ok reports whether an HTTP page has the status 200.
func (c *cluster) serve(n *Node) (_ *grpc.ClientConn, ok func(path string) bool, stop func()) {
	t := c.t
	t.Helper()
	pages, err1 := httpapi.New(httpapi.Config{Node: n, Gatherer: prometheus.NewRegistry(), RequestTimeout: time.Second})
	s, err2 := rpc.New(rpc.Config{Node: n, Leases: n.Leases(), Hub: n.Hub(), Credentials: n.Access()})
	must.OK(t, errors.Join(err1, err2))
	at := c.bed.Add("service")
	g := s.NewServer()
	go func() { _ = g.Serve(at.Listener) }() // ends with Stop
	conn, err := grpc.NewClient("passthrough:///"+at.Address, grpc.WithContextDialer(at.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	ok = func(path string) bool {
		w := httptest.NewRecorder()
		pages.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w.Code == http.StatusOK
	}
	return conn, ok, func() {
		conn.Close()
		g.Stop()
		s.Close()
	}
}

// wantAnswers waits until the services of n give the answers. They must be alive and answer Status all the time.
func (c *cluster) wantAnswers(n *Node, want answers) {
	t := c.t
	t.Helper()
	conn, ok, stop := c.serve(n)
	defer stop()
	c.eventually("the answers", func() error {
		st, err1 := services.NewMaintenanceClient(conn).Status(t.Context(), &rpcpb.StatusRequest{})
		check, err2 := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		if err := errors.Join(err1, err2); err != nil || !ok("/livez") {
			t.Fatalf("does not answer, or is not alive: %v", err)
		}
		_, err := services.NewKVClient(conn).Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true})
		got := answers{ok("/readyz"), ok("/health"), err == nil, strings.Join(st.Errors, "; ")}
		if want.reason != "" && strings.Contains(got.reason, want.reason) {
			got.reason = want.reason
		}
		if got != want || (check.Status == healthpb.HealthCheckResponse_SERVING) != want.ready ||
			err != nil && (status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), want.reason)) {
			return fmt.Errorf("%+v, want %+v; %v, %v", got, want, check, err)
		}
		return nil
	})
}

var fine = answers{ready: true, healthy: true, reads: true}

// wantAlarm checks that n lists exactly one alarm, its own.
func wantAlarm(t *testing.T, n *Node, typ rpcpb.AlarmType) {
	t.Helper()
	r, err := n.Alarm(t.Context(), &rpcpb.AlarmRequest{})
	if err != nil || len(r.Alarms) != 1 || r.Alarms[0].Alarm != typ || r.Alarms[0].MemberID != n.id {
		t.Errorf("the alarms are %v, %v", r, err)
	}
	if logged := n.data.Alarms().List(); len(logged) > 0 {
		t.Errorf("replicated: %v", logged)
	}
}

// A member may be quarantined before and after it was ready. Then no path leads to its data.
func TestAnswersWhileQuarantined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const reason = "another cluster serves"
		c := newCluster(t, 1)
		var quarantined atomic.Value
		quarantined.Store(reason)
		c.cfgs[0].tuning.standing = func() (string, string) { return quarantined.Load().(string), "" }
		n, ctx := c.start(0), within(t, testWait)
		c.wantAnswers(n, answers{reason: reason})
		if gathered(t, n.cfg.Registerer.(*prometheus.Registry), "coordd_stands_aside") != 1 {
			t.Error("the metrics do not show it")
		}
		quarantined.Store("")
		c.ready(n)
		id := grant(t, n, 600)
		stream := n.Hub().Open(watch.StreamOptions{})
		defer stream.Close()

		quarantined.Store(reason)
		second := func(_ any, err error) error { return err }
		for name, err := range map[string]error{
			"Range":      second(n.Range(ctx, &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}, nil)),
			"Txn":        second(n.Txn(ctx, &rpcpb.TxnRequest{})),
			"Put":        second(n.Put(ctx, putRequest("k", "v"))),
			"Snapshot":   second(n.Snapshot(ctx)),
			"Grant":      second(n.Leases().LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: 5})),
			"Renew":      second(n.Leases().LeaseRenew(ctx, id)),
			"TimeToLive": second(n.Leases().LeaseTimeToLive(ctx, &rpcpb.LeaseTimeToLiveRequest{ID: id})),
			"Leases":     second(n.Leases().LeaseLeases(ctx)),
		} {
			if !errs.IsRefusal(err) || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := stream.Next(ctx); !errors.Is(err, watch.ErrHubClosed) {
			t.Errorf("a watch: %v", err)
		}
		c.wantAnswers(n, answers{reason: reason})
		quarantined.Store("")
		c.wantAnswers(n, fine)
	})
}

// The alarm SPLIT is local, and the member continues to serve.
func TestAnswersSplit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, reg := newCluster(t, 1), prometheus.NewRegistry()
		c.cfgs[0].Registerer = reg
		c.cfgs[0].tuning.standing = func() (string, string) { return "", "two clusters" }
		n := c.run().nodes[0]
		put(t, n, "k", "v")
		c.wantAnswers(n, answers{ready: true, reads: true, reason: "alarm:SPLIT (two clusters)"})
		for _, action := range []rpcpb.AlarmRequest_AlarmAction{rpcpb.AlarmRequest_ACTIVATE, rpcpb.AlarmRequest_DEACTIVATE} {
			if _, err := n.Alarm(t.Context(), &rpcpb.AlarmRequest{Action: action, MemberID: n.id, Alarm: rpcpb.AlarmType_SPLIT}); err != nil {
				t.Error(err)
			}
			wantAlarm(t, n, rpcpb.AlarmType_SPLIT)
		}
		if got := gathered(t, reg, "etcd_debugging_server_alarms"); got != 1 {
			t.Errorf("the metrics show %v alarms", got)
		}
	})
}

// A single member finds damage at its next scrub. It serves what it has, and is not healthy.
func TestAnswersDamagedAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		const often = 10 * time.Millisecond
		c.cfgs[0].tuning.scrub = integrity.ScrubIntervals{Check: often, Scrub: often, Pause: often}
		n := c.run().nodes[0]
		put(t, n, "other", strings.Repeat("some value", 500))
		if err := n.applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		changeFile(t, n.data.File().Path(), "some value", "same value")
		c.wantAnswers(n, answers{reads: true, reason: "restore the cluster"})
		wantAlarm(t, n, rpcpb.AlarmType_CORRUPT)
	})
}

// Members answer during a repair, without a leader, and after a start without a quorum.
func TestAnswersWithoutService(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.cfgs[2].tuning.repair = time.Hour
		n := c.run().nodes[2]
		_ = n.data.File().(*backend.Backend).Damaged(backend.ErrChanged)
		c.wantAnswers(n, answers{reason: "being replaced"})
		c.stop(2)
		c.stop(1)
		c.wantAnswers(c.nodes[0], answers{reads: true, reason: "no leader"})
		c.stop(0)
		c.wantAnswers(c.start(0), answers{reason: errs.NotReady})
	})
}

// A new voter is ready when it has its vote. A learner answers health checks.
func TestAnswersOfNewMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, learner := range []bool{false, true} {
			c := newCluster(t, 2)
			c.cfgs[0].InitialCluster, c.cfgs[1].NewCluster = "m1="+c.cfgs[0].PeerURLs[0], false
			c.cfgs[0].ElectionTicks = 20 // the leader promotes twice in this time
			c.ready(c.start(0))
			if _, _, err := c.nodes[0].MemberAdd(t.Context(), c.cfgs[1].PeerURLs, learner); err != nil {
				t.Fatal(err)
			}
			n := c.start(1)
			if c.ready(n); n.IsLearner() != learner {
				t.Errorf("added as a learner: %v, ready as one: %v", learner, n.IsLearner())
			}
			c.wantAnswers(n, answers{ready: !learner, healthy: true, reads: true})
		}
	})
}

// stuckCluster starts three members whose disks "WAL" and "data file" can hang.
func stuckCluster(t *testing.T) (*cluster, *[3]stuckDisk) {
	c, disks := newCluster(t, 3), new([3]stuckDisk)
	for i := range c.cfgs {
		plan := &simfs.Plan{}
		plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) { disks[i].pass("WAL") }})
		c.cfgs[i].FS, c.cfgs[i].tuning.stall = simfs.WithFaults(vfs.OS(), plan), time.Second
		c.cfgs[i].CommitBy = func(write func() error) error { disks[i].pass("data file"); return write() }
		t.Cleanup(disks[i].free)
	}
	return c.run(), disks
}

// writeUntil writes through n until done is closed or has a value.
func writeUntil(t *testing.T, n *Node, done <-chan struct{}) {
	for {
		_, _ = n.Put(within(t, 100*time.Millisecond), putRequest("k", "v")) // may hang
		select {
		case <-done:
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// A leader whose disk hangs names the disk, and leaves its office and its clients to the others until the disk works.
func TestHangingDisk(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, disk := range []string{"WAL", "data file"} {
		t.Run(disk, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := stuckCluster(t)
				n := c.leader()
				i := slices.Index(c.nodes, n)
				writeUntil(t, n, disks[i].stick(disk))
				if disk == "WAL" { // Raft cannot see this request, so the client may repeat it
					for err := error(nil); err == nil; { // the first write that hangs may be one in the background
						_, err = n.Put(within(t, 100*time.Millisecond), putRequest("k", "v"))
					}
					_, err := n.Put(t.Context(), putRequest("refused", "v"))
					if !errs.IsRefusal(err) {
						t.Errorf("a waiting write: %v", err)
					}
				}
				c.wantAnswers(n, answers{reason: "the disk with the " + disk})
				c.eventually("another leader", func() error {
					if n.Status().Leader != 0 || c.leader() == n {
						return errors.New("still leads")
					}
					return nil
				})
				if gathered(t, n.cfg.Registerer.(*prometheus.Registry), "coordd_disk_hangs") != 1 {
					t.Error("the metrics do not show it")
				}
				disks[i].free()
				c.wantAnswers(n, fine)
				c.eventually("a read", func() error {
					res, err := n.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("refused"), CountOnly: true}, nil)
					if res.Count > 0 {
						t.Error("a refused write was applied")
					}
					return err
				})
			})
		})
	}
}

// If no member is better off, each reports its disk and keeps its clients.
func TestAllDisksHang(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, disk := range []string{"WAL", "data file"} {
		t.Run(disk, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := stuckCluster(t)
				n, first := c.leader(), (<-chan struct{})(nil)
				for i := range disks {
					if reached := disks[i].stick(disk); c.nodes[i] == n {
						first = reached
					}
				}
				writeUntil(t, n, first)
				c.wantAnswers(n, answers{reads: true, reason: "the disk with the " + disk})
			})
		})
	}
}

// A member that refuses for its slowness is not ready, shows why, and serves the callers in its process.
func TestAnswersOfSlowMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, plan := newCluster(t, 3), &simfs.Plan{}
		var delay atomic.Int64
		plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) { time.Sleep(time.Duration(delay.Load())) }})
		c.cfgs[0].FS, c.cfgs[0].RefuseWhenSlow = simfs.WithFaults(vfs.OS(), plan), true
		n := c.run().nodes[0]
		delay.Store(int64(200 * time.Millisecond))
		defer delay.Store(0)
		writeUntil(t, c.nodes[1], within(t, 4*time.Second).Done())
		c.wantAnswers(n, answers{healthy: true, reads: true, reason: "--refuse-when-slow, and has noticed a slow disk"})
		if gathered(t, n.cfg.Registerer.(*prometheus.Registry), "coordd_refuses_when_slow") != 1 {
			t.Error("the metrics do not show it")
		}
	})
}
