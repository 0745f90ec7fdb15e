package server

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// clone returns a new member with a copy of the data directory of member i, which is stopped, and its flags but
// another address.
func (c *cluster) clone(i int) int {
	c.t.Helper()
	cfg, machine := c.cfgs[i], c.another(1).cfgs[0]
	must.OK(c.t, os.CopyFS(machine.DataDir, os.DirFS(cfg.DataDir)))
	must.OK(c.t, machine.PeerListeners[0].Close())
	scheme, _, _ := strings.Cut(cfg.PeerURLs[0], ":")
	cfg.DataDir, cfg.PeerURLs = machine.DataDir, []string{strings.Replace(machine.PeerURLs[0], "http", scheme, 1)}
	cfg.PeerDialer, cfg.Logger = machine.PeerDialer, cfg.Logger.Named("clone")
	c.cfgs, c.nodes = append(c.cfgs, cfg), append(c.nodes, nil)
	c.t.Cleanup(c.stopAll) // before the directory is removed
	return len(c.cfgs) - 1
}

// listedAt waits until the first member has stored the address of member i for its id.
func (c *cluster) listedAt(i int) {
	c.t.Helper()
	c.eventually("store the address", func() error {
		if got := c.nodes[0].members.Get(c.nodes[i].ID()).PeerURLs; !slices.Equal(got, c.cfgs[i].PeerURLs) {
			return fmt.Errorf("the stored address is %v", got)
		}
		return nil
	})
}

// reportsCopy waits until the first member describes member i with the copy k.
func (c *cluster) reportsCopy(i, k int, runs bool) {
	c.t.Helper()
	c.eventually("report the copy", func() error {
		for _, m := range c.nodes[0].Describe(c.t.Context()).Members {
			for _, got := range m.Report.GetCopies() {
				if m.Member.ID == c.nodes[i].ID() && slices.Equal(got.PeerUrls, c.cfgs[k].PeerURLs) && got.DataDir == c.cfgs[k].DataDir && got.Runs == runs {
					return nil
				}
			}
		}
		return fmt.Errorf("no copy at %v", c.cfgs[k].PeerURLs)
	})
}

// A copy that has met its original stays out while that is down, until an operator chooses it.
func TestCopyStaysOut(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	plainAndSecure(t, func(t *testing.T, c *cluster) {
		c.run().write(0, "old")
		c.stop(2)
		k := c.clone(2)
		c.ready(c.start(2))
		c.start(k)
		c.quarantined(k, "is a copy", c.cfgs[2].PeerURLs[0])
		c.reportsCopy(2, k, true)

		c.overrule(k) // too early, since the original runs
		time.Sleep(5 * time.Second)
		c.quarantined(k, "is a copy")

		c.stop(k)
		c.stop(2)
		c.ready(c.start(2))
		c.reportsCopy(2, k, false)
		c.stop(2)
		applied := c.start(k).data.AppliedIndex()
		c.write(0, "new")
		time.Sleep(10 * time.Second)
		if c.quarantined(k, "is a copy"); c.nodes[k].data.AppliedIndex() != applied || c.nodes[0].admitter.Connected(c.nodes[k].ID()) {
			t.Error("the copy takes part")
		}

		c.overrule(k)
		c.ready(c.nodes[k])
		c.has(k, "new")
		c.listedAt(k)
		c.stop(k)
		c.start(2) // it has met the other, which the cluster has chosen since
		c.quarantined(2, "is a copy", c.cfgs[k].PeerURLs[0])
	})
}

// A clone that starts while its original is down takes its place. The original returns, and an operator chooses it.
func TestCopyStartsFirst(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	plainAndSecure(t, func(t *testing.T, c *cluster) {
		c.run().write(0, "old")
		c.stop(2)
		k := c.clone(2)
		c.ready(c.start(k))
		c.listedAt(k)
		c.write(k, "new")
		c.start(2)
		c.quarantined(2, "is a copy", c.cfgs[k].PeerURLs[0])
		c.reportsCopy(k, 2, true)
		c.stop(k)
		c.overrule(2)
		c.ready(c.nodes[2])
		c.has(2, "new")
		c.listedAt(2)
	})
}

// Copies that replace all originals lack the later writes. They give these up only by a second order.
func TestCopiesReplaceAllMembers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		c.write(0, "old")
		c.stopAll()
		var urls []string
		for i := range 3 {
			urls = append(urls, c.cfgs[c.clone(i)].PeerURLs...)
			c.start(i)
		}
		for k := 3; k < 6; k++ {
			c.cfgs[k].Join = urls
			c.start(k)
			c.quarantined(k, "is a copy")
		}
		c.write(0, "new")
		time.Sleep(5 * time.Second)
		for i := range 3 {
			c.stop(i)
		}
		for k := 3; k < 6; k++ {
			c.stop(k)
			c.overrule(k)
			c.start(k)
		}
		time.Sleep(20 * time.Second)
		for _, n := range c.nodes[3:] {
			if reason := n.Waiting(); n.Leader() != 0 || !strings.Contains(reason, "give up these entries") {
				t.Fatalf("leader %x: %s", n.Leader(), reason)
			}
		}
		c.overrule(3)
		c.ready(c.nodes[3])
		c.has(3, "old")

		// The originals return, and remember their copies. These are no competitors.
		for k := 3; k < 6; k++ {
			c.ready(c.nodes[k])
		}
		time.Sleep(10 * time.Second)
		for i := range 3 {
			c.start(i)
		}
		c.has(0, "new")
		c.eventually("report the copy", func() error {
			if got := c.nodes[0].report(false).Copies; len(got) != 1 || !got[0].Runs || got[0].DataDir != "" {
				return fmt.Errorf("the copies are %v", got)
			}
			return nil
		})
	})
}

// The streams of a copy would hide the end of its original, and so prevent a quick election.
func TestCopyOpensNoStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		c.stop(2)
		k := c.clone(2)
		c.ready(c.start(2))
		n := c.start(k)
		c.quarantined(k, "is a copy")
		time.Sleep(5 * time.Second)
		if n.admitter.Connected(c.nodes[0].ID()) || n.admitter.Connected(c.nodes[1].ID()) {
			t.Error("the copy has a stream")
		}
	})
}

func TestKeepPeerURLs(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].KeepPeerURLs = true
		}
		c.run().stop(2)
		k := c.clone(2)
		n := c.start(k)
		time.Sleep(20 * time.Second)
		if reason := n.Waiting(); n.Leader() != 0 || !strings.Contains(reason, "coordd member update") {
			t.Fatalf("leader %x: %s", n.Leader(), reason)
		}
		c.eventually("update", func() error {
			_, err := c.nodes[0].MemberUpdate(t.Context(), n.ID(), c.cfgs[k].PeerURLs)
			return err
		})
		c.ready(n)
		c.write(k, "k")
	})
}
