package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/watch"
)

// The data file of the leader has changed on the disk, and nobody has noticed. A member that needs a snapshot must
// get the right data, and the leader, too.
func TestDamagedLeaderSpreadsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].SnapshotCount, c.cfgs[i].CatchUpEntries, c.cfgs[i].NoCompactCheck = 20, raftnode.NoCatchUp, true
		}
		c.run()
		leader := c.leader()
		put(t, leader, "large", strings.Repeat("v", 1200<<10)) // the transfer begins before the damage is found
		put(t, leader, "k", "some value")
		led, away := 0, 0
		for i, n := range c.nodes {
			if n == leader {
				led = i
			} else {
				away = i
			}
		}
		if err := leader.applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		changeFile(t, c.cfgs[led].dir().Data(), "some value", "none value")
		c.eventually("a snapshot", func() error { // the log is released in the background, perhaps too late
			c.stop(away)
			for i := range 100 {
				if _, err := c.leader().Put(t.Context(), &rpcpb.PutRequest{Key: []byte("l"), Value: fmt.Append(nil, i)}); err != nil {
					return err // the damage was found already, and the leader changes
				}
			}
			if err := c.leader().applier.Flush(t.Context()); err != nil {
				return err
			}
			n := c.start(away)
			if err := n.LinearizableWait(t.Context()); err != nil {
				return err
			}
			if n.data.ReplacedAt() == 0 {
				return errors.New("the member has received entries")
			}
			return nil
		})
		c.eventually("equal members", func() error {
			if n := c.nodes[led]; n != c.leader() && n.data.ReplacedAt() == 0 {
				// A busy machine may have elected another leader, so nobody has asked for this file.
				_ = n.scrubber.Scrub(t.Context(), n.data.File()) // the alarm is an error
			}
			return c.sameRows()
		})
		for i, n := range c.nodes {
			if got := get(t, n, "k", false); got != "some value" {
				t.Errorf("%s reads %q", c.cfgs[i].Name, got)
			}
		}
		if c.nodes[led].data.ReplacedAt() == 0 {
			t.Error("the damage was not found")
		}
	})
}

// A member that runs for long finds damage without the help of others, and is repaired.
func TestScrubFindsDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		n := c.nodes[0]
		put(t, n, "k", "some value")
		if err := n.applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		changeFile(t, c.cfgs[0].dir().Data(), "some value", "none value")
		c.eventually("the damage", func() error {
			if err := n.scrubber.Scrub(t.Context(), n.data.File()); err == nil && n.data.ReplacedAt() == 0 {
				return errors.New("not found")
			}
			return nil
		})
		c.eventually("equal members", c.sameRows)
		if got := get(t, n, "k", false); got != "some value" {
			t.Errorf("reads %q", got)
		}
	})
}

// A member that has found damage in its data serves them no longer, even if no leader can raise the alarm. This is so
// for reads and watches, and while the others are down. When they are back, the member is repaired.
func TestKnownDamageIsNotServed(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		put(t, c.nodes[0], "k", "some value")
		victim := c.follower()
		n := c.nodes[victim]
		if got := get(t, n, "k", false); got != "some value" {
			t.Fatalf("reads %q", got)
		}
		if err := n.applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		stream := n.Hub().Open(watch.StreamOptions{})
		defer stream.Close()
		var others []int
		for i := range c.nodes {
			if i != victim {
				c.stop(i)
				others = append(others, i)
			}
		}
		changeFile(t, c.cfgs[victim].dir().Data(), "some value", "none value")
		if err := n.scrubber.Scrub(t.Context(), n.data.File()); !errors.Is(err, backend.ErrChanged) {
			t.Fatalf("the scrub ends with %v", err)
		}
		time.Sleep(time.Minute)
		if text := strings.Join(n.Status().Errors, "; "); !strings.Contains(text, c.cfgs[victim].dir().Data()) {
			t.Errorf("the status does not name the damage: %q", text)
		}
		read := &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}
		if _, err := n.Range(t.Context(), read, func([]byte) error { return nil }); !errors.Is(err, errs.ErrDiverged) {
			t.Errorf("a read: %v", err)
		}
		if _, err := stream.Next(within(t, testWait)); !errors.Is(err, watch.ErrHubClosed) {
			t.Errorf("an open watch: %v", err)
		}
		for _, i := range others {
			c.start(i)
		}
		c.eventually("the repair", func() error {
			if n.data.ReplacedAt() == 0 {
				return errors.New("not repaired")
			}
			return c.sameRows()
		})
		if got := get(t, n, "k", false); got != "some value" {
			t.Errorf("reads %q", got)
		}
	})
}
