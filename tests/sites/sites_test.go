package sites

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

const limit = cluster.StartLimit

func TestMain(m *testing.M) {
	faults.Become()
	cluster.Main(m)
}

// run runs a command, and returns its output.
func run(t testing.TB, args ...string) string {
	t.Helper()
	r := cluster.Run(t, limit, args...)
	if r.Code != 0 {
		t.Fatalf("coordd %s: exit code %d\n%s%s", strings.Join(args, " "), r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// addReplica adds a replica to a cluster without --join, and starts it.
func addReplica(t testing.TB, s *faults.Site, m *cluster.Member) {
	t.Helper()
	out := run(t, "member", "add", m.Name, "--replica", "--peer-urls", m.Advertised, "--endpoints", s.Cluster.Endpoints()[0])
	_, initial, _ := strings.Cut(out, `ETCD_INITIAL_CLUSTER="`)
	initial, _, _ = strings.Cut(initial, `"`)
	m.Use(cluster.Program(t), "--initial-cluster", initial, "--initial-cluster-state", "existing")
	m.Restart(t)
}

// setLinks sets the rule for all connections between a member and the voters.
func setLinks(s *faults.Site, m *cluster.Member, rule faults.Rule) {
	for _, v := range s.Cluster.Members {
		s.Network.Set(m.Name, v.Name, rule)
		s.Network.Set(v.Name, m.Name, rule)
	}
}

func connect(t testing.TB, m *cluster.Member, user string) *clientv3.Client {
	t.Helper()
	c := must.Get(clientv3.New(clientv3.Config{
		Endpoints: []string{m.ClientURL}, Username: user, Password: user, DialTimeout: limit, Logger: zap.NewNop(),
	}))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func awaitReadyz(t *testing.T, m *cluster.Member, code int) {
	t.Helper()
	cluster.Eventually(t, limit, func() error {
		r, err := http.Get(m.ClientURL + "/readyz")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != code {
			return errors.New(r.Status)
		}
		return nil
	})
}

func TestEtcdClientAtAReplica(t *testing.T) {
	t.Parallel()
	s, ctx := faults.NewSite(t, 3, -1, "--bcrypt-cost=4"), t.Context()
	s.Cluster.AwaitLevel(t)
	r := s.NewMember(t, "r", "--bcrypt-cost=4")
	addReplica(t, s, r)
	for _, line := range []string{"user add root:root", "user add other:other", "auth enable"} {
		run(t, append(strings.Fields(line), "--endpoints", r.ClientURL)...)
	}
	voter, c := connect(t, s.Cluster.Members[0], "root"), connect(t, r, "root")
	if _, err := connect(t, r, "other").Get(ctx, "k"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("a read without the permission: %v", err)
	}
	session := must.Get(concurrency.NewSession(c, concurrency.WithTTL(60)))(t)
	must.Get(0, concurrency.NewMutex(session, "lock").Lock(ctx))(t)
	if got := must.Get(c.KeepAliveOnce(ctx, session.Lease()))(t); got.TTL != 60 {
		t.Errorf("a renewal: %v", got)
	}
	must.Get(0, session.Close())(t)
	must.Get(c.Defragment(ctx, r.ClientURL))(t)
	awaitReadyz(t, r, http.StatusOK)

	setLinks(s, r, faults.Rule{Delay: 50 * time.Millisecond})
	events := c.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithCreatedNotify())
	<-events
	for i := range 5 {
		want := must.Get(voter.Put(ctx, "k", fmt.Sprint(i)))(t).Header.Revision
		if got := must.Get(c.Get(ctx, "k"))(t).Kvs; len(got) != 1 || got[0].ModRevision != want {
			t.Fatalf("read %v after revision %d", got, want)
		}
		if got := <-events; len(got.Events) != 1 || got.Events[0].Kv.ModRevision != want {
			t.Fatalf("got %v for revision %d", got, want)
		}
	}
	cluster.Eventually(t, limit, func() error {
		out := cluster.Run(t, limit, "status", "--endpoints", r.ClientURL, "--user", "root:root").Stdout
		var ms float64
		_, table, _ := strings.Cut(out, "ROUND TRIP")
		_, row, _ := strings.Cut(table, "\nr ")
		if _, err := fmt.Sscan(row, &ms); err != nil || ms < 100 {
			return fmt.Errorf("no round trip of 100 ms in\n%s", out)
		}
		return nil
	})

	setLinks(s, r, faults.Rule{Cut: true})
	must.Get(voter.Put(ctx, "k", "unseen"))(t)
	awaitReadyz(t, r, http.StatusServiceUnavailable)
	if got := <-events; !errors.Is(got.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("the watch has got %v", got)
	}
	for _, name := range []string{"coordd_is_replica", "coordd_replica_lags"} {
		cluster.Eventually(t, limit, func() error {
			if got := r.Metrics(t)[name].GetMetric(); len(got) != 1 || got[0].GetGauge().GetValue() != 1 {
				return fmt.Errorf("%s is %v", name, got)
			}
			return nil
		})
	}
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if got, err := c.Get(short, "k"); err == nil {
		t.Errorf("a linearizable read without a leader: %v", got)
	}
	setLinks(s, r, faults.Rule{})
	awaitReadyz(t, r, http.StatusOK)
}

// TestStandbySite follows docs/members.md#a-standby-site.
func TestStandbySite(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	voter := cluster.NewMember(t, "a1")
	voter.Use(cluster.Program(t), "--join", voter.PeerURL, "--expect", "1")
	voter.Restart(t)
	first, second := cluster.NewMember(t, "b1", "--join", voter.PeerURL, "--replica"), cluster.NewMember(t, "b2")
	second.Use(cluster.Program(t), "--join", voter.PeerURL, "--replica")
	first.Restart(t)
	second.Restart(t)
	second.Kill()
	c := connect(t, first, "")
	lease := must.Get(c.Grant(ctx, 1000))(t).ID
	last := must.Get(c.Put(ctx, "k", "v", clientv3.WithLease(lease)))(t).Header.Revision

	must.Get(c.Get(ctx, "k"))(t)
	voter.Kill()
	rebuild := func(m *cluster.Member, flags ...string) []string {
		return slices.Concat([]string{"rebuild", "--yes", "--on", m.Name}, flags, []string{"--"}, m.Args())
	}
	if r := cluster.Run(t, limit, rebuild(second)...); r.Code == 0 || !strings.Contains(r.Stderr, "b1") {
		t.Fatalf("a rebuild beside a replica with newer data: %+v", r)
	}
	first.Stop()
	run(t, rebuild(first, "--from", second.Dir)...)
	first.Restart(t) // with its old flags
	got := must.Get(c.Get(ctx, "k"))(t)
	if len(got.Kvs) != 1 || got.Kvs[0].Lease != int64(lease) || got.Header.Revision <= last {
		t.Errorf("read %v after revision %d", got, last)
	}
	must.Get(0, os.RemoveAll(second.Dir))(t)
	second.Use(cluster.Program(t), "--join", first.PeerURL+","+second.PeerURL)
	second.Restart(t)
	must.Get(connect(t, second, "").Put(ctx, "k", "w"))(t)
	if list := must.Get(c.MemberList(ctx))(t).Members; len(list) != 2 || list[0].IsLearner || list[1].IsLearner {
		t.Errorf("the members are %v", list)
	}

	voter.Use(cluster.Program(t), "--join", first.PeerURL+","+second.PeerURL, "--replica")
	must.Get(0, os.RemoveAll(voter.Dir))(t)
	voter.Restart(t)
	if got := must.Get(connect(t, voter, "").Get(ctx, "k"))(t).Kvs; len(got) != 1 || string(got[0].Value) != "w" {
		t.Errorf("the old site has %v", got)
	}
}

func TestJoinAtAClientPort(t *testing.T) {
	t.Parallel()
	voter := cluster.NewMember(t, "a1")
	voter.Use(cluster.Program(t), "--join", voter.PeerURL, "--expect", "1")
	voter.Restart(t)
	r := cluster.NewMember(t, "r1", "--join", voter.ClientURL, "--replica")
	must.Get(0, r.Start())(t)
	cluster.Eventually(t, limit, func() error {
		if log := r.Log(); !strings.Contains(log, "--join needs the peer ports") {
			return errors.New(log)
		}
		return nil
	})
}
