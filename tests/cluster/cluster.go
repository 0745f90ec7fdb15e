package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Cluster is a cluster of processes.
type Cluster struct {
	Members []*Member
	// TLS, if set, is for the clients that the methods of the Cluster return or use.
	TLS *tls.Config
}

// New starts a cluster of processes with additional arguments, and waits until all members are
// ready. It ends with the test.
func New(t testing.TB, size int, args ...string) *Cluster {
	t.Helper()
	c := Prepare(t, size, args...)
	c.Start(t)
	return c
}

// Prepare prepares a cluster like New, but does not start it.
func Prepare(t testing.TB, size int, args ...string) *Cluster {
	t.Helper()
	return PrepareWith(t, size, func(*Member) {}, args...)
}

// PrepareWith is like Prepare. It calls change for each member, for example to set the address that
// other members use.
func PrepareWith(t testing.TB, size int, change func(m *Member), args ...string) *Cluster {
	t.Helper()
	c := &Cluster{}
	var initial []string
	for i := range size {
		m := NewMember(t, fmt.Sprintf("m%d", i+1))
		change(m)
		c.Members = append(c.Members, m)
		initial = append(initial, m.Name+"="+m.advertised())
	}
	for _, m := range c.Members {
		m.args = append([]string{"--initial-cluster", strings.Join(initial, ",")}, args...)
	}
	t.Cleanup(func() { // runs before the cleanup functions of the members
		for _, m := range c.Members {
			if err := m.Crashed(); err != nil {
				t.Errorf("member %s: %v", m.Name, err)
			}
		}
	})
	return c
}

// Start starts all members that are not running and waits until they are ready.
func (c *Cluster) Start(t testing.TB) {
	t.Helper()
	for _, m := range c.Members {
		if !m.Running() {
			m.Kill() // Start fails while the state of an earlier process is set
			if err := m.Start(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, m := range c.Members {
		if err := m.WaitReady(StartLimit); err != nil {
			t.Fatal(err)
		}
	}
}

// Kill kills all members with SIGKILL, nearly at the same time.
func (c *Cluster) Kill() {
	for _, m := range c.Members {
		m.Pause()
	}
	for _, m := range c.Members {
		m.Kill()
	}
}

// Size returns the number of members.
func (c *Cluster) Size() int { return len(c.Members) }

// Endpoints returns the client URLs of the members with these indexes, or of all members.
func (c *Cluster) Endpoints(members ...int) []string {
	var all []string
	for i, m := range c.Members {
		if len(members) == 0 || slices.Contains(members, i) {
			all = append(all, m.ClientURL)
		}
	}
	return all
}

// Etcd returns etcd's client, connected to the members with these indexes, or to all members. It is
// closed at the end of the test.
func (c *Cluster) Etcd(t testing.TB, members ...int) *clientv3.Client {
	t.Helper()
	return etcdClient(t, clientv3.Config{Endpoints: c.Endpoints(members...), TLS: c.TLS})
}

// Native returns the client of package client, connected like that of Etcd.
func (c *Cluster) Native(t testing.TB, members ...int) *client.Client {
	t.Helper()
	if c.TLS != nil {
		return nativeClient(t, c.Endpoints(members...), client.WithTLS(c.TLS))
	}
	return nativeClient(t, c.Endpoints(members...))
}

// Leader waits until one of the running members is the leader, and returns it.
func (c *Cluster) Leader(t testing.TB) *Member {
	t.Helper()
	var leader *Member
	Eventually(t, StartLimit, func() (err error) {
		leader, err = c.FindLeader(t.Context())
		return err
	})
	return leader
}

// FindLeader asks the running members for their status once, and returns the leader.
func (c *Cluster) FindLeader(ctx context.Context) (*Member, error) {
	var leader *Member
	var term uint64
	for _, m := range c.Members {
		if !m.Running() || m.Paused() {
			continue
		}
		st, err := status(ctx, m, c.TLS)
		if err != nil {
			return nil, err
		}
		if st.Header.MemberId == st.Leader && st.RaftTerm >= term {
			leader, term = m, st.RaftTerm
		}
	}
	if leader == nil {
		return nil, errors.New("no member leads")
	}
	return leader, nil
}

func status(ctx context.Context, m *Member, config *tls.Config) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.ClientURL}, TLS: config, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Status(ctx, m.ClientURL)
}

// SameHash waits until all members have the same hash at the same revision, and returns the
// revision. There must be no writes meanwhile.
func (c *Cluster) SameHash(t testing.TB, limit time.Duration) int64 {
	t.Helper()
	cl := c.Etcd(t)
	var rev int64
	Eventually(t, limit, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		got, err := cl.Get(ctx, "hash", clientv3.WithCountOnly())
		if err != nil {
			return err
		}
		rev = got.Header.Revision
		var first *clientv3.HashKVResponse
		for _, url := range c.Endpoints() {
			h, err := cl.HashKV(ctx, url, rev)
			if err != nil {
				return fmt.Errorf("%s: %w", url, err)
			}
			if first == nil {
				first = h
			}
			if h.Hash != first.Hash || h.CompactRevision != first.CompactRevision {
				return fmt.Errorf("at revision %d %s has hash %d (compacted at %d), but another member has %d (compacted at %d)", rev, url, h.Hash, h.CompactRevision, first.Hash, first.CompactRevision)
			}
		}
		return nil
	})
	return rev
}

func etcdClient(t testing.TB, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.Logger, cfg.DialTimeout = zap.NewNop(), 5*time.Second
	c, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // fails if the test has closed the client
	return c
}

func nativeClient(t testing.TB, endpoints []string, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New(endpoints, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the test may have closed the client
	return c
}
