package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// peerTLS is like cluster.New, for members that use TLS among each other.
func peerTLS(t testing.TB, size int, args ...string) *cluster.Cluster {
	c := cluster.PrepareWith(t, size, func(m *cluster.Member) { m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1) }, append(args, "--peer-auto-tls")...)
	c.Start(t)
	return c
}

// The election timeout is longer than the limit of the write, so only a quick election lets it succeed.
func TestQuickElection(t *testing.T) {
	for name, start := range map[string]func(testing.TB, int, ...string) *cluster.Cluster{"plain": cluster.New, "tls": peerTLS} {
		t.Run(name, func(t *testing.T) {
			c := start(t, 3, "--election-timeout=50000")
			c.AwaitLevel(t)
			leader := c.Leader(t)
			other := (slices.Index(c.Members, leader) + 1) % 3
			client := c.Etcd(t, other)
			leader.Kill()
			ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
			defer cancel()
			if _, err := client.Put(ctx, "k", "v"); err != nil {
				t.Fatal(err)
			}
			cluster.Eventually(t, cluster.StartLimit, func() error {
				m := c.Members[other]
				if m.Metrics(t)["coordd_quick_elections_total"].Metric[0].Counter.GetValue() != 1 || !strings.Contains(m.Log(), "a quick election has replaced the leader") {
					return errors.New("the metric or the log does not show one quick election")
				}
				return nil
			})
		})
	}
}
