package takeover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const limit = cluster.StartLimit

func TestMain(m *testing.M) { cluster.Main(m) }

// site is a cluster whose members run etcd or coordd, with the same arguments.
type site struct {
	*cluster.Cluster
	t            testing.TB
	ctx          context.Context
	etcd, coordd string
	args         map[*cluster.Member][]string
	config       clientv3.Config
}

// newSite prepares the members. change may be nil, and returns further arguments.
func newSite(t testing.TB, version string, size int, change func(*cluster.Member) []string) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 3*limit)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx, etcd: testenv.Etcd(t, version, "etcd"), coordd: cluster.Program(t), args: map[*cluster.Member][]string{}}
	s.Cluster = cluster.PrepareWith(t, size, func(m *cluster.Member) {
		if change != nil {
			s.args[m] = change(m)
		}
	}, "--strict-reconfig-check=false")
	return s
}

// launch kills the members, and starts a program in their place.
func (s *site) launch(program string, members ...*cluster.Member) {
	s.t.Helper()
	(&cluster.Cluster{Members: members}).Kill()
	for _, m := range members {
		m.Use(program, s.args[m]...)
		must.OK(s.t, m.Start())
	}
}

// run is like launch, and waits until the members serve.
func (s *site) run(program string, members ...*cluster.Member) {
	s.t.Helper()
	s.launch(program, members...)
	for _, m := range members {
		must.OK(s.t, m.WaitReady(limit))
	}
}

func (s *site) client(m *cluster.Member) *clientv3.Client {
	s.t.Helper()
	cfg := s.config
	cfg.Endpoints, cfg.Logger, cfg.DialTimeout = []string{m.ClientURL}, zap.NewNop(), limit
	c := must.Get(clientv3.New(cfg))(s.t)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// put writes the key k, also during an election.
func (s *site) put(m *cluster.Member, value string) {
	s.t.Helper()
	c := s.client(m)
	cluster.Eventually(s.t, limit, func() error {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second) // etcd would wait for 7 s if its leader is dead
		defer cancel()
		if _, err := c.Get(ctx, "k"); err != nil {
			return err
		}
		_, err := c.Put(s.ctx, "k", value)
		return err
	})
}

// want waits until the members have this value of the key k.
func (s *site) want(value string, members ...*cluster.Member) {
	s.t.Helper()
	for _, m := range members {
		c := s.client(m)
		cluster.Eventually(s.t, limit, func() error {
			r, err := c.Get(s.ctx, "k", clientv3.WithSerializable())
			if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != value) {
				return fmt.Errorf("%s has %v, want %q", m.Name, r.Kvs, value)
			}
			return err
		})
	}
}

// logs waits for a text in the log of m.
func (s *site) logs(m *cluster.Member, text string) {
	s.t.Helper()
	cluster.Eventually(s.t, limit, func() error {
		if !strings.Contains(m.Log(), text) {
			return fmt.Errorf("%s does not log %q", m.Name, text)
		}
		return nil
	})
}

// ends runs a program, and checks whether it fails and that it prints a text.
func (s *site) ends(fails bool, text, program string, args ...string) {
	s.t.Helper()
	if r := cluster.RunCommand(s.t, limit, program, args...); (r.Code != 0) != fails || !strings.Contains(r.Stdout+r.Stderr, text) {
		s.t.Fatalf("%s %v ends with %d, want %q in\n%s%s", program, args, r.Code, text, r.Stdout, r.Stderr)
	}
}

// etcdFails kills m, and checks that etcd does not start in its place.
func (s *site) etcdFails(m *cluster.Member, args ...string) {
	s.t.Helper()
	m.Kill()
	s.ends(true, "taken-over-by-coordd", s.etcd, slices.Concat(m.Args(), args)...)
}

// initial returns the value of --initial-cluster.
func initial(members ...*cluster.Member) string {
	var pairs []string
	for _, m := range members {
		pairs = append(pairs, m.Name+"="+m.PeerURL)
	}
	return strings.Join(pairs, ",")
}
