package server

import (
	"context"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// outdatedClone returns a stopped cluster with a clone of m3. Only m1 and m3 have the key "paid".
func outdatedClone(t *testing.T, prepare func(*cluster)) (c *cluster, clone int) {
	t.Helper()
	c = newCluster(t, 3).run()
	prepare(c)
	c.write(2, "open")
	c.stop(2)
	clone = c.clone(2)
	c.ready(c.start(2))
	c.stop(1)
	c.write(0, "paid")
	c.stopAll()
	return c, clone
}

// electsNobody checks that member i stays without a leader.
func (c *cluster) electsNobody(i int) {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	if leader := c.nodes[i].Leader(); leader != 0 {
		c.t.Fatalf("%x leads", leader)
	}
}

func TestCloneDoesNotVoteForItsOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, k := outdatedClone(t, func(*cluster) {})
		c.start(1)
		for range 2 {
			c.stop(k)
			c.start(k)
			c.electsNobody(1)
		}
		if advice := c.finds(c.nodes[1], "no-leader", true).Next; !strings.Contains(advice[0].Text, "coordd overrule") {
			t.Errorf("doctor advises %+v", advice)
		}
		c.start(0) // all voters answer
		c.has(1, "paid")
		c.has(k, "paid")
		c.listedAt(k)

		// At its stored address, the member needs no further voter.
		c.stopAll()
		c.start(1)
		c.ready(c.start(k))
	})
}

// The clone has the settings of its original, and resolves the host name in them to itself.
func TestCloneWithTheNameOfItsOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const name = "m3.example:2380"
		resolve := func(cfg *Config, to string) {
			dial := cfg.PeerDialer
			cfg.PeerDialer = func(ctx context.Context, address string) (net.Conn, error) {
				if address == name {
					address = must.Get(url.Parse(to))(t).Host
				}
				return dial(ctx, address)
			}
		}
		c, k := outdatedClone(t, func(c *cluster) {
			c.stopAll()
			for i := range c.cfgs {
				resolve(&c.cfgs[i], c.cfgs[2].PeerURLs[0])
			}
			c.run().eventually("update", func() error {
				_, err := c.nodes[2].MemberUpdate(t.Context(), c.nodes[2].ID(), []string{"http://" + name})
				return err
			})
		})
		resolve(&c.cfgs[k], c.cfgs[k].PeerURLs[0])
		c.start(1)
		c.start(k)
		c.electsNobody(1)

		// The original needs no third voter, because m2 reaches it by that name.
		c.stop(k)
		c.start(2)
		c.has(1, "paid")
	})
}

func TestMoveWhileAVoterIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		c.write(2, "k")
		c.stop(1)
		c.stop(2)
		k := c.clone(2)
		n := c.start(k)
		c.electsNobody(0)
		if reason := n.Waiting(); !strings.Contains(reason, "coordd overrule --data-dir "+c.cfgs[k].DataDir) {
			t.Errorf("the member waits because %q", reason)
		}
		c.overrule(k)
		c.has(k, "k")
		c.listedAt(k)
	})
}
