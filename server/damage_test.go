package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/watch"
)

// withAccounts writes the keys "a" and "b", and waits until the data files of all members have them.
func (c *cluster) withAccounts() *cluster {
	c.t.Helper()
	for _, key := range []string{"a", "b"} {
		c.eventually("a put", func() error {
			_, err := c.nodes[0].Put(c.t.Context(), putRequest(key, key+"mount=1000"))
			return err
		})
	}
	for _, n := range c.nodes {
		must.OK(c.t, patiently(func() error { return n.LinearizableWait(c.t.Context()) }), n.applier.Flush(c.t.Context()))
	}
	return c
}

// flip changes one bit in the value of a key of withAccounts, in the data file of member i.
func (c *cluster) flip(t *testing.T, i int, key string) {
	t.Helper()
	changeFile(t, c.cfgs[i].dir().Data(), key+"mount=1000", key+"mount=9000")
}

// readAccount returns the error of a serializable read of a key of withAccounts. A wrong value fails the test.
func readAccount(t *testing.T, n *Node, key string) error {
	t.Helper()
	_, err := n.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte(key), Serializable: true}, func(row []byte) error {
		if got := string(decodeRow(t, row).Value); got != key+"mount=1000" {
			t.Errorf("%s reads %q", n.cfg.Name, got)
		}
		return nil
	})
	return err
}

// awaitRepair waits until some members have their keys again, and no alarm is left.
func (c *cluster) awaitRepair(t *testing.T, members ...int) {
	t.Helper()
	c.eventually("the repair", func() (err error) {
		for _, i := range members {
			n := c.nodes[i]
			if err = errors.Join(err, readAccount(t, n, "a"), readAccount(t, n, "b"), n.data.Damage()); len(n.data.Alarms().List()) > 0 {
				return fmt.Errorf("alarms %+v, damage %v", n.data.Alarms().List(), n.data.Damage())
			}
		}
		return err
	})
}

func ifAmount(key, amount string) *rpcpb.TxnRequest {
	return &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{Key: []byte(key), Target: rpcpb.Compare_VALUE, TargetUnion: &rpcpb.Compare_Value{Value: []byte(key + "mount=" + amount)}}},
		Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: putRequest("matched", amount)}}},
	}
}

// Whatever meets the damage, the member refuses its clients at once, and one sound copy repairs it.
func TestOneSoundCopyRepairs(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, meet := range map[string]func(*testing.T, *Node) error{
		"read": func(t *testing.T, n *Node) error { return readAccount(t, n, "a") },
		"compare": func(t *testing.T, n *Node) error {
			_, err := n.Txn(t.Context(), ifAmount("a", "9000"))
			return err
		},
		"snapshot": func(t *testing.T, n *Node) error {
			_, err := n.VerifiedSnapshot(t.Context())
			return err
		},
		"hash": func(t *testing.T, n *Node) error {
			_, err := n.HashKV(t.Context(), 0)
			return n.data.ClientError(err)
		},
	} {
		for _, leads := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " leader ", leads), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3).run().withAccounts()
					down := c.follower()
					victim := (down + 1) % 3
					if (c.nodes[victim] == c.leader()) != leads {
						victim = (down + 2) % 3
					}
					c.stop(down)
					c.flip(t, victim, "a")
					n := c.nodes[victim]
					if err := meet(t, n); !errors.Is(err, errs.ErrDiverged) || n.Health().Absent() == "" {
						t.Errorf("the call ends with %v; the member is absent because %q", err, n.Health().Absent())
					}
					c.awaitRepair(t, victim)
					if got := get(t, n, "matched", false); got != "" {
						t.Errorf("a compare has matched %q", got)
					}
				})
			})
		}
	}
}

// The second damaged member gets no alarm, since no healthy majority would remain. It is repaired all the same.
func TestTwoDamagedMembers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, how := range []string{"running", "stopped", "stopped without an index"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3).run().withAccounts()
				for i, key := range []string{"a", "b"} {
					if how != "running" {
						c.stop(i)
					}
					if how == "stopped without an index" {
						must.OK(t, os.Remove(backend.IndexPath(c.cfgs[i].dir().Data())))
					}
					c.flip(t, i, key)
				}
				if how != "running" {
					c.start(0)
					c.start(1)
				}
				c.awaitRepair(t, 0, 1)
				c.eventually("equal members", c.sameRows)
			})
		})
	}
}

// The only sound member comes back when the others have given up waiting. It does not lead, and repairs them.
func TestSoundFollowerRepairs(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run().withAccounts()
		c.stop(2)
		for i := range 2 {
			c.flip(t, i, "a")
			_ = readAccount(t, c.nodes[i], "a")
		}
		time.Sleep(30 * time.Second)
		c.start(2)
		c.awaitRepair(t, 0, 1)
	})
}

// The only voter stays the leader while a learner repairs it. Afterwards it renews and expires leases again.
func TestRepairedLeaderKeepsLeases(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n, learner := c.nodes[0], c.newcomer()
		c.eventually("the learner", func() error {
			_, _, err := n.MemberAdd(t.Context(), c.cfgs[learner].PeerURLs, true)
			return err
		})
		c.ready(c.start(learner))
		id := grant(t, n, 20)
		c.withAccounts().flip(t, 0, "a")
		c.awaitRepair(t, 0)
		must.Get(n.Leases().LeaseRenew(within(t, time.Second), id))(t)
		time.Sleep(25 * time.Second)
		if left := n.data.Leases().List(); len(left) > 0 {
			t.Errorf("the lease has not expired: %v", left)
		}
	})
}

// A damaged member becomes the leader while it slowly receives data. It hands the leadership on, so that leases are
// renewed before the repair has ended.
func TestLeaderElectedDuringRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].SnapshotRate = 64 << 10
		}
		sound := c.run().leader()
		put(t, sound, "large", strings.Repeat("x", 1<<20))
		id := grant(t, sound, 60)
		victim := c.withAccounts().follower()
		damaged := c.nodes[victim]
		c.flip(t, victim, "a")
		_ = readAccount(t, damaged, "a")
		time.Sleep(3 * time.Second) // the transfer begins after 1 s, and takes 16 s

		must.OK(t, sound.MoveLeader(within(t, testWait), damaged.ID()))
		time.Sleep(2 * time.Second)
		must.Get(sound.Leases().LeaseRenew(within(t, time.Second), id))(t)
		if damaged.data.Damage() == nil {
			t.Error("the repair has ended too early for this test")
		}
		c.hasten()
		c.awaitRepair(t, victim)
	})
}

// A member goes on voting if its data file cannot take a commit, and is repaired without a restart.
func TestFileThatTakesNoCommit(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, harm := range map[string]func(path string) error{
		"empty":       func(path string) error { return os.Truncate(path, 0) },
		"cut":         func(path string) error { return os.Truncate(path, int64(2*os.Getpagesize())) },
		"other bytes": func(path string) error { return os.WriteFile(path, []byte(strings.Repeat("x", 1<<20)), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3).run().withAccounts()
				victim := c.follower()
				c.stop(3 - victim - c.index(c.leader()))
				must.OK(t, harm(c.cfgs[victim].dir().Data()))
				put(t, c.leader(), "k", "1")
				c.awaitRepair(t, victim)
				if got := get(t, c.nodes[victim], "k", false); got != "1" {
					t.Errorf("reads %q", got)
				}
			})
		})
	}
}

func (c *cluster) index(n *Node) (i int) {
	for c.nodes[i] != n {
		i++
	}
	return i
}

// Without a sound copy, only the damaged key fails, also after a restart. A put and a compaction end the damage.
func TestDamagedKeyOfOnlyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run().withAccounts()
		c.flip(t, 0, "a")
		for range 2 {
			n := c.nodes[0]
			_, keep := n.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("a"), IgnoreValue: true})
			_, compare := n.Txn(t.Context(), ifAmount("a", "9000"))
			_, remove := n.DeleteRange(t.Context(), &rpcpb.DeleteRangeRequest{Key: []byte("a"), PrevKv: true})
			stream := n.Hub().Open(watch.StreamOptions{})
			_, err := stream.Create(watch.CreateOptions{Key: []byte("a"), Start: 1})
			for err == nil {
				_, err = stream.Next(within(t, testWait))
			}
			if stream.Close(); status.Code(err) != codes.DataLoss || strings.Contains(strings.Join(n.Status().Errors, " "), `"a"`) {
				t.Errorf("a watch ends with %v; the status has %q", err, n.Status().Errors)
			}
			for i, err := range []error{keep, compare, remove, readAccount(t, n, "a")} {
				if status.Code(err) != codes.DataLoss || !strings.Contains(err.Error(), `key "a"`) || !strings.Contains(err.Error(), "coordd rebuild") {
					t.Errorf("call %d: %v", i, err)
				}
			}
			must.OK(t, readAccount(t, n, "b"))
			if _, err := n.VerifiedSnapshot(t.Context()); !errors.Is(err, backend.ErrChanged) || !n.Alarmed(rpcpb.AlarmType_CORRUPT) {
				t.Errorf("a snapshot: %v; alarm: %v", err, n.Alarmed(rpcpb.AlarmType_CORRUPT))
			}
			put(t, n, "other", "v")
			c.stop(0)
			c.ready(c.start(0))
		}
		n := c.nodes[0]
		time.Sleep(time.Second)
		if n.data.Damage() == nil {
			t.Error("the restart has ended the damage")
		}
		must.Get(n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: put(t, n, "a", "amount=1000"), Physical: true}))(t)
		time.Sleep(time.Minute + 2*time.Second)
		must.OK(t, readAccount(t, n, "a"), n.data.Damage(), must.Get(n.VerifiedSnapshot(t.Context()))(t).Close())
	})
}

// The only member ends if a committed entry needs a damaged row. Without its index, it cannot name the damaged rows, so
// it does not start again.
func TestEntryNeedsDamagedRowOfOnlyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].Backup.Dir, c.cfgs[0].Backup.Interval, c.cfgs[0].Backup.Keep = t.TempDir(), time.Hour, 1
		n := c.run().withAccounts().nodes[0]
		c.flip(t, 0, "a")
		if _, err := n.propose(t.Context(), &requestpb.InternalRaftRequest{Txn: ifAmount("a", "9000")}); err == nil {
			t.Error("the write has succeeded")
		}
		<-n.Done()
		err := n.Close()
		c.nodes[0], c.cfgs[0].PeerListeners = nil, nil
		if !errors.As(err, new(*backend.DamagedError)) || !strings.Contains(err.Error(), c.cfgs[0].Backup.Dir) {
			t.Errorf("ended with %v", err)
		}
		if _, err := Open(t.Context(), c.cfgs[0]); !errors.Is(err, backend.ErrChanged) {
			t.Errorf("the next start: %v", err)
		}
	})
}

// If all members are damaged, none takes the data of another one. Those without the alarm serve their sound keys. When
// one of them is sound again, it repairs the others.
func TestDamageOnAllMembers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run().withAccounts()
		for i := range c.nodes {
			c.flip(t, i, "a")
		}
		for _, n := range c.nodes {
			if err := readAccount(t, n, "a"); !errors.Is(err, errs.ErrDiverged) {
				t.Errorf("the first read: %v", err)
			}
		}
		var serving *Node
		c.eventually("two members that serve", func() error {
			count := 0
			for _, n := range c.nodes {
				if readAccount(t, n, "b") == nil && status.Code(readAccount(t, n, "a")) == codes.DataLoss {
					serving, count = n, count+1
				}
				if n.data.ReplacedAt() != 0 {
					t.Fatal("a member has taken damaged data")
				}
			}
			if count != 2 {
				return fmt.Errorf("%d serve", count)
			}
			return nil
		})
		c.eventually("a put and a compaction", func() error {
			resp, err := serving.Put(t.Context(), putRequest("a", "amount=1000"))
			if err == nil {
				_, err = serving.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: resp.Header.Revision})
			}
			return err
		})
		time.Sleep(time.Minute)
		c.awaitRepair(t, 0, 1, 2)
	})
}

// A member with damaged rows cannot be the beginning of a new cluster. It stays as it is, so the others can repair it.
func TestForceRefusesDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run().withAccounts()
		c.stopAll()
		c.flip(t, 2, "a")
		c.listen(2)
		forced := c.cfgs[2]
		forced.ForceNewCluster = true
		if _, err := Open(within(t, testWait), forced); !errors.Is(err, backend.ErrChanged) {
			t.Errorf("the start ends with %v", err)
		}
		c.cfgs[2].PeerListeners = nil
		for i := range c.nodes {
			c.start(i)
		}
		c.awaitRepair(t, 2)
	})
}

// A member that has ended because it had kept too many entries would end again before its repair. So it returns.
func TestLongBacklogAfterDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].tuning.maxStoppedBytes, c.cfgs[i].tuning.repair = 1<<20, time.Hour
		}
		victim := c.run().withAccounts().follower()
		n := c.nodes[victim]
		c.flip(t, victim, "a")
		must.Get(c.leader().Txn(t.Context(), ifAmount("a", "1000")))(t)
		put(t, c.leader(), "large", strings.Repeat("v", 1<<20))
		<-n.Done()
		if err := n.Close(); !errors.Is(err, backend.ErrChanged) {
			t.Errorf("ended with %v", err)
		}
		c.nodes[victim], c.cfgs[victim].PeerListeners = nil, nil
		c.ready(c.start(victim))
		c.awaitRepair(t, victim)
	})
}
