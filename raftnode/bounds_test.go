package raftnode

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/must"
)

// logBytes returns the size of the entries that a member holds in memory.
func (m *member) logBytes() (total int) {
	must.OK(m.c.t, m.node.wait(context.Background(), func() {
		first, err := m.node.mem.MemoryStorage.FirstIndex()
		must.OK(m.c.t, err)
		last, err := m.node.mem.LastIndex()
		must.OK(m.c.t, err)
		if first > last {
			return
		}
		ents, err := m.node.mem.Entries(first, last+1, math.MaxUint64)
		must.OK(m.c.t, err)
		for _, e := range ents {
			total += len(e.GetData())
		}
	}))
	return total
}

// A leader keeps the entries that a connected member lacks, up to a bound, so the member needs no snapshot.
// Without PinWhileDown, it does not keep them for a member that is down.
func TestLogForMembersThatCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		slow := c.members[lead.id%3+1]
		c.propose(lead, "a")
		c.same()
		lead.node.cfg.CatchUpEntries, lead.node.cfg.SnapshotBytes = 1, 1<<20
		slow.node.cfg.MaxLagBytes = 1
		pin := make(chan struct{})
		slow.mu.Lock()
		slow.pin = pin
		slow.mu.Unlock()
		for i := range 10 {
			c.propose(lead, fmt.Sprint(i, strings.Repeat("x", 50<<10)))
			must.OK(t, lead.node.Compact(lead.state().index))
		}
		if n := lead.keptBytes(); n < 300<<10 {
			t.Errorf("the log has %d bytes, but a member needs more", n)
		}
		slow.mu.Lock()
		slow.pin = nil
		slow.mu.Unlock()
		close(pin)
		c.same()
		c.set(func() {
			if n := c.sent[raftpb.MsgSnap]; n != 0 {
				t.Errorf("%d snapshots were sent", n)
			}
		})
		must.OK(t, slow.stop())
		time.Sleep(3 * testSecond)
		for i := range 10 {
			c.propose(lead, fmt.Sprint(i, strings.Repeat("x", 50<<10)))
			must.OK(t, lead.node.Compact(lead.state().index))
		}
		if n := lead.keptBytes(); n > 100<<10 {
			t.Errorf("the log has %d bytes for a member that is down", n)
		}
	})
}

// On a tight disk, the calls follow each other fast. A member is down only after two election timeouts of silence.
func TestTightDiskWaitsForSilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTunedCluster(t, func(cfg *Config) {
			cfg.PinWhileDown, cfg.DataBytes, cfg.Spare = true, constant(1<<30), constant(-1<<20)
		}, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		c.propose(lead, "a")
		c.same()
		must.OK(t, c.members[lead.id%3+1].stop())
		for i := range 10 {
			c.propose(lead, fmt.Sprint(i, strings.Repeat("x", 50<<10)))
		}
		for range 3 {
			must.OK(t, lead.node.CompactWithin(lead.state().index, 1))
		}
		if n := lead.keptBytes(); n < 300<<10 {
			t.Errorf("the log has only %d bytes after the first silence", n)
		}
		time.Sleep(2 * testSecond)
		must.OK(t, lead.node.CompactWithin(lead.state().index, 1))
		if n := lead.keptBytes(); n > 100<<10 {
			t.Errorf("the log has %d bytes for a member that is down", n)
		}
	})
}

// A follower that applies slowly stores a bounded number of entries in advance. The others
// continue, and it catches up later.
func TestLogOfSlowFollowerIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		slow := c.members[lead.id%3+1]
		c.propose(lead, "a")
		c.same()
		slow.node.cfg.MaxLagBytes = 1 << 20
		pin := make(chan struct{})
		slow.mu.Lock()
		slow.pin = pin
		slow.mu.Unlock()
		largest := 0
		for i := range 200 {
			c.propose(lead, fmt.Sprint(i, strings.Repeat("x", 50<<10)))
			largest = max(largest, slow.logBytes())
		}
		time.Sleep(testSecond)
		largest = max(largest, slow.logBytes())
		// What is not committed comes on top: here the messages that are under way at the same
		// time.
		if largest < 1<<20 || largest > 2<<20 {
			t.Errorf("the log in memory grew to %d bytes, want a little more than 1 MiB", largest)
		}
		slow.mu.Lock()
		slow.pin = nil
		slow.mu.Unlock()
		close(pin)
		c.same()
		if n := len(slow.state().data); n < 200 {
			t.Errorf("applied %d entries", n)
		}
	})
}

// A leader whose apply loop is blocked accepts no proposals. Those that other members forward to it
// wait in its queue, up to the limit of the queue.
func TestForwardedProposalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		m := c.members[lead.id%3+1]
		c.propose(lead, "a")
		lead.node.cfg.MaxUnapplied, lead.node.inbox.maxProps = 1, 1<<20
		pin := make(chan struct{})
		lead.mu.Lock()
		lead.pin = pin
		lead.mu.Unlock()
		had := len(lead.state().data)
		for i := range 200 {
			must.OK(t, m.node.Propose(&Proposal{Data: []byte(fmt.Sprint(i, strings.Repeat("x", 50<<10)))}))
			time.Sleep(testTick)
		}
		if _, bytes := lead.node.Waiting(); bytes < 900<<10 || bytes > 1<<20 {
			t.Errorf("%d bytes wait at the leader, want nearly 1 MiB", bytes)
		}
		lead.mu.Lock()
		lead.pin = nil
		lead.mu.Unlock()
		close(pin)
		time.Sleep(testSecond)
		data := lead.state().data[had:]
		if !slices.IsSortedFunc(data, func(a, b string) int { return number(a) - number(b) }) || len(data) < 20 {
			t.Errorf("applied %d entries, not in the order in which they came", len(data))
		}
	})
}

// number returns the number that s begins with.
func number(s string) (n int) {
	_, _ = fmt.Sscan(strings.TrimRight(s, "x"), &n)
	return n
}

// TestSizes compares the estimated sizes with a list of entries.
func TestSizes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s sizes
		s.reset(5)
		first, model := uint64(6), []int(nil) // the sizes of the entries from first on
		cuts := 0
		last := func() uint64 { return first + uint64(len(model)) - 1 }
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				from := last() + 1
				if len(model) > 0 && rapid.IntRange(0, 9).Draw(t, "replace") == 0 {
					from = rapid.Uint64Range(first, last()).Draw(t, "from")
					cuts++
				}
				model = model[:from-first]
				var ents []*raftpb.Entry
				for _, n := range rapid.SliceOfN(rapid.IntRange(0, 100<<10), 1, 20).Draw(t, "sizes") {
					index := first + uint64(len(model))
					ents = append(ents, &raftpb.Entry{Index: &index, Data: make([]byte, n)})
					model = append(model, n+proposalOverhead)
				}
				s.add(ents)
			},
			"drop": func(t *rapid.T) {
				if len(model) == 0 {
					return
				}
				index := rapid.Uint64Range(first, last()).Draw(t, "index")
				s.drop(index)
				model, first = slices.Clone(model[index-first+1:]), index+1
			},
			"": func(t *rapid.T) {
				want := 0
				for i := len(model); i >= 0; i-- { // after each entry, and after the one before all
					if i < len(model) {
						want += model[i]
					}
					got := int(s.after(first + uint64(i) - 1))
					if got < want-cuts*sizeStep || got > want+sizeStep+100<<10 {
						t.Fatalf("%d bytes after entry %d, want %d", got, first+uint64(i)-1, want)
					}
				}
				if len(s.marks) > len(model)+1 {
					t.Fatalf("%d marks for %d entries", len(s.marks), len(model))
				}
			},
		})
	})
}
