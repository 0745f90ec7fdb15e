package server

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/watch"
)

// diverge changes the data of one member without the log, like a program error or broken memory.
func diverge(t *testing.T, n *Node, key, value string) {
	t.Helper()
	err := n.applier.Do(t.Context(), func(m *apply.Machine) error {
		txn := m.KV.Begin()
		txn.Put([]byte(key), []byte(value), 0)
		txn.End()
		m.Publish()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// sameRows returns an error unless all members have the same rows and no alarm.
func (c *cluster) sameRows() error {
	var want *rpcpb.HashKVResponse
	for i, n := range c.nodes {
		if alarms := n.data.Alarms().List(); len(alarms) > 0 {
			return fmt.Errorf("%s has alarms %+v", c.cfgs[i].Name, alarms)
		}
		if err := n.LinearizableWait(c.t.Context()); err != nil {
			return err
		}
		got, err := n.HashKV(c.t.Context(), 0)
		if err != nil {
			return err
		}
		if want == nil {
			want = got
		}
		if got.Hash != want.Hash || got.HashRevision != want.HashRevision {
			return fmt.Errorf("%s has %v, but %s has %v", c.cfgs[i].Name, got, c.cfgs[0].Name, want)
		}
	}
	return nil
}

// A member whose data differ is named, also if it is the leader. It gets the right data, and keeps them
// after a restart.
func TestDivergedMemberIsRepaired(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leads), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3).run()
				put(t, c.nodes[0], "k", "1")
				victim := 0
				for (c.nodes[victim] == c.leader()) != leads {
					victim++
				}
				c.eventually("a window with agreement", func() error {
					if c.leader().checker.Agreed() == 0 {
						return errors.New("none yet")
					}
					return nil
				})
				diverge(t, c.nodes[victim], "k", "wrong")
				c.eventually("the alarm", func() error {
					if c.nodes[victim].data.ReplacedAt() > 0 { // raised and perhaps cleared already
						return nil
					}
					_, _ = c.nodes[(victim+1)%3].Put(t.Context(), &rpcpb.PutRequest{Key: []byte("l"), Value: []byte("2")})
					return errors.New("not replaced yet")
				})
				c.eventually("equal members", c.sameRows)
				if got := get(t, c.nodes[victim], "k", false); got != "1" {
					t.Errorf("the repaired member has %q", got)
				}
				c.stop(victim)
				c.ready(c.start(victim))
				put(t, c.nodes[victim], "k", "3")
				c.eventually("equal members after a restart", c.sameRows)
			})
		})
	}
}

// Rows that have changed on the disk are found after a compaction.
func TestRowChangedOnDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].CompactCheck = 100 * time.Millisecond
		}
		c.run()
		rev := put(t, c.nodes[0], "k", "some value")
		put(t, c.nodes[0], "l", strings.Repeat("another value", 200)) // bbolt copies a small bucket, and would not see the change
		victim := 0
		for c.nodes[victim] == c.leader() {
			victim++
		}
		if err := c.nodes[victim].LinearizableWait(t.Context()); err != nil { // a later row would restore the page
			t.Fatal(err)
		}
		if err := c.nodes[victim].applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		changeFile(t, c.cfgs[victim].dir().Data(), "some value", "none value")
		// The victim may find the damage before it answers.
		if _, err := c.leader().Compact(t.Context(), &rpcpb.CompactionRequest{Revision: rev}); err != nil {
			t.Fatal(err)
		}
		c.eventually("the replacement", func() error {
			if c.nodes[victim].data.ReplacedAt() == 0 {
				return errors.New("not replaced yet")
			}
			return nil
		})
		c.eventually("no alarm", func() error {
			if alarms := c.nodes[victim].data.Alarms().List(); len(alarms) > 0 {
				return fmt.Errorf("alarms %+v", alarms)
			}
			return nil
		})
		if got := get(t, c.nodes[victim], "k", false); got != "some value" {
			t.Errorf("the repaired member reads %q", got)
		}
	})
}

// A write needs a row that one member cannot read. This member gets the data of another one, also if it is the leader.
func TestUnreadableRowIsRepaired(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leads), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3).run()
				put(t, c.nodes[0], "k", "some value")
				put(t, c.nodes[0], "l", strings.Repeat("another value", 200)) // bbolt copies a small bucket, and would not see the change
				victim := 0
				for (c.nodes[victim] == c.leader()) != leads {
					victim++
				}
				other := c.nodes[(victim+1)%3]
				if err := patiently(func() error { return c.nodes[victim].LinearizableWait(t.Context()) }); err != nil {
					t.Fatal(err)
				}
				if err := c.nodes[victim].applier.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				changeFile(t, c.cfgs[victim].dir().Data(), "\x0asome value", "\x7fsome value") // the length of the value
				c.eventually("a write that needs the row", func() error {
					_, err := other.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("k"), IgnoreValue: true})
					return err
				})
				c.eventually("the replacement", func() error {
					select {
					case <-c.nodes[victim].Done():
						t.Fatal(c.nodes[victim].Err())
					default:
					}
					if c.nodes[victim].data.ReplacedAt() == 0 {
						return errors.New("not replaced yet")
					}
					return nil
				})
				c.eventually("equal members", c.sameRows)
				put(t, c.nodes[victim], "k", "new value")
				if got := get(t, other, "k", false); got != "new value" {
					t.Errorf("reads %q", got)
				}
			})
		})
	}
}

// A member cannot read a row that a write needs, and is not repaired. It still helps the
// leader to write while another member is down, until it has kept too many entries.
func TestUnreadableRowWithoutRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].tuning.maxStoppedBytes, c.cfgs[i].tuning.repair = 1<<20, time.Hour
		}
		c.run()
		put(t, c.nodes[0], "k", "some value")
		put(t, c.nodes[0], "l", strings.Repeat("another value", 200)) // as above
		leader, victim, away := c.leader(), c.follower(), 0
		for c.nodes[away] == leader || away == victim {
			away++
		}
		n := c.nodes[victim]
		if err := patiently(func() error { return n.LinearizableWait(t.Context()) }); err != nil {
			t.Fatal(err)
		}
		if err := n.applier.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.stop(away)
		changeFile(t, c.cfgs[victim].dir().Data(), "\x0asome value", "\x7fsome value")
		write := func() error {
			_, err := leader.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("k"), IgnoreValue: true})
			return err
		}
		c.eventually("the damage", func() error {
			if err := write(); err != nil || n.data.Trusted() != nil {
				return err
			}
			return errors.New("not found")
		})
		c.eventually("a write without the row", write)
		// The write has no majority any more if the member ends at once.
		_, _ = leader.Put(t.Context(), putRequest("large", strings.Repeat("x", 1<<20)))
		<-n.Done()
		err := n.Close()
		c.nodes[victim], c.cfgs[victim].PeerListeners = nil, nil
		if err == nil || !strings.Contains(err.Error(), "remove this member") {
			t.Errorf("ended with %v", err)
		}
	})
}

// The leader has wrong data, in which a lease is missing. The client of another member must not learn that its lease has
// ended. It waits for the next leader.
func TestLeaseMissingInWrongData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		leader := c.leader()
		n := c.nodes[c.follower()]
		id := lease.ID(grant(t, n, 600))
		c.eventually("the lease", func() error { return leader.LinearizableWait(t.Context()) })
		err := leader.applier.Do(t.Context(), func(m *apply.Machine) error {
			change, err := m.Leases.Revoke(id)
			leader.leases.Observe([]lease.Change{change})
			_ = m.Backend.Damaged(fmt.Errorf("%w: a lease is missing", backend.ErrChanged))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		c.eventually("a renewal", func() error {
			_, err := n.Leases().LeaseRenew(t.Context(), int64(id))
			if errors.Is(err, errs.ErrLeaseNotFound) {
				t.Fatal(err)
			}
			return err
		})
		c.eventually("the repair", func() error {
			if _, ok := leader.data.Leases().Get(id); !ok {
				return errors.New("the former leader still lacks the lease")
			}
			return c.sameRows()
		})
	})
}

// The data of a member are wrong, although it has received them from another one at the index of the alarm, and nothing
// was written since. They must be replaced again.
func TestCopyIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		put(t, c.nodes[0], "k", "v")
		n := c.nodes[c.follower()]
		c.eventually("a copy", func() error { return replaceByOwn(t.Context(), n) })
		copied, until := n.data.File(), n.data.ReplacedAt()
		alarm := &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: n.id, Until: until}}
		err := patiently(func() error {
			_, err := n.propose(auth.AsMember(t.Context()), alarm)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		c.eventually("the end of the alarm", c.sameRows)
		if n.data.File() == copied {
			t.Error("the alarm has ended, but the data are still the same")
		}
	})
}

// changeFile replaces all occurrences of a text in a file by another one of the same length. Who has mapped
// the file sees the change.
func changeFile(t *testing.T, path, before, after string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	found := false
	for at := 0; ; {
		i := strings.Index(string(data[at:]), before)
		if i < 0 {
			break
		}
		if _, err := f.WriteAt([]byte(after), int64(at+i)); err != nil {
			t.Fatal(err)
		}
		at += i + len(before)
		found = true
	}
	if !found {
		t.Fatalf("%s does not contain %q", path, before)
	}
}

// While the data of a member are known to be wrong, it serves nobody. The others continue.
func TestDivergedMemberServesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		put(t, c.nodes[0], "k", "1")
		leader := c.leader()
		victim := c.nodes[0]
		if victim == leader {
			victim = c.nodes[1]
		}
		stream := victim.Hub().Open(watch.StreamOptions{})
		defer stream.Close()
		report := func(d *requestpb.DivergenceRequest) {
			t.Helper()
			d.Member = victim.ID()
			if _, err := leader.propose(auth.AsMember(t.Context()), &requestpb.InternalRaftRequest{Divergence: d}); err != nil {
				t.Fatal(err)
			}
		}
		report(&requestpb.DivergenceRequest{Since: 5, Until: math.MaxUint64}) // no file of the leader is new enough
		if _, err := stream.Next(within(t, testWait)); !errors.Is(err, watch.ErrHubClosed) {
			t.Errorf("an open watch: %v", err)
		}
		late := victim.Hub().Open(watch.StreamOptions{})
		defer late.Close()
		_, errWatch := late.Create(watch.CreateOptions{Key: []byte("k")})
		_, errRange := victim.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}, nil)
		_, errPut := victim.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("k")})
		_, errTxn := victim.Txn(t.Context(), &rpcpb.TxnRequest{})
		_, errSnapshot := victim.Snapshot(t.Context())
		_, errGrant := victim.Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 60})
		for what, err := range map[string]error{"range": errRange, "put": errPut, "txn": errTxn, "snapshot": errSnapshot, "grant": errGrant} {
			if !errors.Is(err, errs.ErrDiverged) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if !errors.Is(errWatch, watch.ErrHubClosed) {
			t.Errorf("a new watch: %v", errWatch)
		}
		if !victim.Alarmed(rpcpb.AlarmType_CORRUPT) || leader.Alarmed(rpcpb.AlarmType_CORRUPT) {
			t.Error("the alarm must concern only the member that has diverged")
		}
		if text := strings.Join(leader.Status().Errors, "; "); !strings.Contains(text, "log entries 6 to") {
			t.Errorf("the status does not name the window: %q", text)
		}
		put(t, leader, "k", "2")
		if r, err := leader.Alarm(t.Context(), &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_DEACTIVATE, MemberID: victim.ID(), Alarm: rpcpb.AlarmType_CORRUPT}); err != nil || len(r.Alarms) > 0 || victim.data.Trusted() == nil {
			t.Errorf("a client has cleared the alarm: %v, %v", r, err)
		}
		report(&requestpb.DivergenceRequest{Until: 7, Repaired: true}) // late, for an earlier alarm
		if _, diverged := leader.data.Alarms().Diverged(victim.ID()); !diverged {
			t.Error("the repair of an earlier difference has cleared the alarm")
		}
		report(&requestpb.DivergenceRequest{Until: math.MaxUint64, Repaired: true})
		if err := victim.LinearizableWait(within(t, testWait)); err != nil { // it may not have applied that yet
			t.Fatal(err)
		}
		if got := get(t, victim, "k", false); got != "2" {
			t.Errorf("reads %q after the alarm", got)
		}
		again := victim.Hub().Open(watch.StreamOptions{})
		defer again.Close()
		if _, err := again.Create(watch.CreateOptions{Key: []byte("k")}); err != nil {
			t.Errorf("a watch after the alarm: %v", err)
		}
	})
}

// If no majority agrees, nobody can know which data are right. The cluster refuses writes then.
func TestDifferentDataWithoutMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).run()
		put(t, c.nodes[0], "k", "1")
		c.eventually("a window with agreement", func() error {
			if c.leader().checker.Agreed() == 0 {
				return errors.New("none yet")
			}
			return nil
		})
		diverge(t, c.nodes[0], "k", "wrong")
		c.eventually("the alarm", func() error {
			_, err := c.nodes[0].Put(t.Context(), &rpcpb.PutRequest{Key: []byte("l")})
			if !errors.Is(err, errs.ErrCorrupt) {
				return fmt.Errorf("put: %v", err)
			}
			return nil
		})
		want := apply.Alarm{Type: rpcpb.AlarmType_CORRUPT}
		if a := c.nodes[0].data.Alarms().List(); len(a) != 1 || a[0].Member != want.Member || a[0].Until <= a[0].Since {
			t.Errorf("alarms %+v", a)
		}
	})
}

// With the initial check, a member finds at its start that its rows have changed on the disk.
func TestInitialCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		put(t, c.nodes[0], "k", "some value")
		victim := 0
		for c.nodes[victim] == c.leader() {
			victim++
		}
		c.stop(victim)
		changeFile(t, c.cfgs[victim].dir().Data(), "some value", "none value")
		c.cfgs[victim].InitialCheck = true
		n := c.start(victim)
		_, err := n.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}, func(row []byte) error {
			if value := string(decodeRow(t, row).Value); value != "some value" { // repaired already
				t.Errorf("reads %q", value)
			}
			return nil
		})
		if err != nil && !errors.Is(err, errs.ErrDiverged) {
			t.Errorf("a read after the start: %v", err)
		}
		c.eventually("equal members", c.sameRows)
		if got := get(t, n, "k", false); got != "some value" {
			t.Errorf("reads %q", got)
		}
	})
}

func TestInitialCheckDoesNotWaitForLearners(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		learner := c.newcomer() // its address accepts connections, and never answers
		c.eventually("add", func() error {
			_, _, err := c.nodes[0].MemberAdd(t.Context(), c.cfgs[learner].PeerURLs, true)
			return err
		})
		c.eventually("equal members", func() error {
			if len(c.nodes[1].data.Members().Members()) != 4 {
				return errors.New("the learner is unknown")
			}
			return nil
		})
		restart := func(check bool) time.Duration {
			c.stop(1)
			c.cfgs[1].InitialCheck = check
			begin := time.Now()
			c.ready(c.start(1))
			return time.Since(begin)
		}
		if plain, checked := restart(false), restart(true); checked > plain+2*time.Second {
			t.Errorf("a start takes %v, and %v with the check", plain, checked)
		}
	})
}

// A member that has copied its data since others differ does not say which of them are right, also after a
// restart. When a client has cleared the alarm, it takes part in comparisons again.
func TestCopiedMemberDoesNotDecide(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).run()
		put(t, c.nodes[0], "k", "1")
		change := func(r *requestpb.InternalRaftRequest) {
			t.Helper()
			if _, err := c.nodes[0].propose(auth.AsMember(t.Context()), r); err != nil {
				t.Fatal(err)
			}
		}
		index := c.nodes[0].data.AppliedIndex()
		change(&requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Since: index, Until: index + 1}})
		i := c.join()
		answers := func(i int) error {
			_, err := peerService{c.nodes[i]}.HashKV(t.Context(), &rpcpb.HashKVRequest{})
			return err
		}
		if err := answers(0); err != nil {
			t.Errorf("an old member: %v", err)
		}
		if err := answers(i); err == nil {
			t.Error("the new member compares its copy")
		}
		c.stop(i)
		c.ready(c.start(i))
		if err := answers(i); err == nil {
			t.Error("the new member compares its copy after a restart")
		}
		change(&requestpb.InternalRaftRequest{Alarm: &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_DEACTIVATE, Alarm: rpcpb.AlarmType_CORRUPT}})
		c.eventually("an answer without the alarm", func() error { return answers(i) })
	})
}
