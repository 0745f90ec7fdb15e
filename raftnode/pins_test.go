package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
)

func constant(n int64) func() int64 { return func() int64 { return n } }

// keptBytes returns the size of the entries that a member can send, from memory or from disk.
func (m *member) keptBytes() (total int64) {
	must.OK(m.c.t, m.node.wait(context.Background(), func() { total = m.log.BytesAfter(m.node.mem.floor.Index) }))
	return total
}

// holding is a cluster of three members that keep one applied entry without a pin. One follower is down.
type holding struct {
	*cluster
	lead, late, other *member
	data, spare       atomic.Int64
	written           int
}

func newHolding(t *testing.T) *holding {
	h := &holding{}
	h.data.Store(1 << 30)
	h.spare.Store(1 << 30)
	h.cluster = newTunedCluster(t, func(cfg *Config) {
		cfg.CatchUpEntries, cfg.CatchUpBytes, cfg.SnapshotBytes = 1, 200<<10, 1<<20
		cfg.MaxSizePerMsg, cfg.MaxInflight = 0, 0
		cfg.PinWhileDown, cfg.DataBytes = true, h.data.Load
		cfg.Spare = func() int64 { return h.spare.Load() - cfg.Log.HeldBytes() }
	}, 1, 2, 3)
	h.lead = h.leader()
	h.late, h.other = h.members[h.lead.id%3+1], h.members[(h.lead.id+1)%3+1]
	h.propose(h.lead, "a")
	h.same()
	must.OK(t, h.late.stop())
	time.Sleep(testSecond / 2)
	return h
}

// write appends entries of 20 KiB. All running members release their WAL after each.
func (h *holding) write(count int) {
	h.t.Helper()
	for range count {
		h.written++
		h.propose(h.lead, fmt.Sprint(h.written, strings.Repeat("x", 20<<10)))
		for id, m := range h.members {
			if !h.down[id] {
				must.OK(h.t, m.node.Compact(m.state().index))
			}
		}
		time.Sleep(testTick)
	}
}

// tune changes the configuration of the leader.
func (h *holding) tune(change func(*Config)) {
	synctest.Wait()
	must.OK(h.t, h.lead.node.wait(context.Background(), func() { change(&h.lead.node.cfg) }))
}

// follower returns what the leader reports about the late member.
func (h *holding) follower() Follower {
	time.Sleep(2 * testTick)
	list := h.lead.node.Followers()
	return list[slices.IndexFunc(list, func(f Follower) bool { return f.ID == h.late.id })]
}

func (h *holding) wantFollower(source Source, ended PinEnd) {
	h.t.Helper()
	if f := h.follower(); f.Source != source || f.Ended != ended {
		h.t.Errorf("the leader reports %+v, want the source %s and the reason %q", f, source, ended)
	}
}

// finish waits until the late member has caught up and nothing is held, and checks the number of snapshots.
func (h *holding) finish(snapshots int) {
	h.t.Helper()
	h.same()
	h.write(3)
	h.awaitNothingHeld()
	h.wantFollower(FromMemory, "")
	h.set(func() {
		if n := h.sent[raftpb.MsgSnap]; n != snapshots {
			h.t.Errorf("%d snapshots were sent, want %d", n, snapshots)
		}
	})
}

func (h *holding) awaitNothingHeld() {
	h.t.Helper()
	h.eventually("no held segments", func() bool {
		for id, m := range h.members {
			if !h.down[id] && m.log.HeldBytes() > 0 {
				return false
			}
		}
		return true
	})
}

// awaitSnapshot starts the late member, and waits until a slow snapshot is on its way.
func (h *holding) awaitSnapshot(takes time.Duration) {
	h.set(func() { h.snapshotTime = takes })
	h.late.restart()
	h.eventually("a snapshot is on its way", func() bool { return h.follower().Receiving })
}

func pinTest(t *testing.T, f func(t *testing.T, h *holding)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHolding(t)
		defer h.close()
		f(t, h)
	})
}

func TestMemberThatWasDownGetsEntriesFromDisk(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.write(50)
		if f := h.follower(); f.Source != FromDisk || !f.Down || f.BehindBytes < 950<<10 || f.BehindBytes > 1050<<10 {
			t.Errorf("the leader reports %+v", f)
		}
		for _, m := range []*member{h.lead, h.other} {
			if memory, held := m.logBytes(), m.log.HeldBytes(); memory > 64<<10 || held < 900<<10 {
				t.Errorf("member %d has %d bytes in memory, and holds %d", m.id, memory, held)
			}
		}
		if list := h.other.node.Followers(); list != nil {
			t.Errorf("a follower reports %+v", list)
		}
		h.late.restart()
		h.finish(0)
	})
}

func TestNewLeaderContinuesCatchUp(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.write(50)
		h.lead.plan.Add(simfs.Fault{Op: simfs.OpRead, Hook: func(simfs.Op, string) { time.Sleep(5 * testTick) }})
		h.late.restart()
		h.eventually("half of the entries", func() bool { return len(h.late.state().data) > 20 })
		old := h.lead
		old.crash(nil)
		if n := len(h.late.state().data); n > 45 {
			t.Fatalf("the member has %d entries already", n)
		}
		h.lead = h.leader(old.id)
		h.write(20)
		old.restart()
		h.finish(0)
	})
}

func TestPinsOutlastRestarts(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.write(50)
		for _, m := range []*member{h.lead, h.other} {
			m.crash(nil)
			m.restart()
		}
		h.lead = h.leader()
		h.late.restart()
		h.same()
		h.awaitNothingHeld() // without a call of Compact
		h.finish(0)
	})
}

// A start keeps the whole last segment in memory, since another member may need it. A quiet member must not keep it
// for ever.
func TestStartDropsEntriesThatNobodyNeeds(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		for i := range 20 {
			h.propose(h.lead, fmt.Sprint(i))
		}
		time.Sleep(testSecond)
		inMemory := func(m *member) (n uint64) {
			must.OK(t, m.node.wait(context.Background(), func() { n = m.node.loop.applied - m.node.mem.base() }))
			return n
		}
		restarted := []*member{h.lead, h.other}
		for _, m := range restarted {
			m.mu.Lock()
			m.durable = m.now.clone()
			m.mu.Unlock()
			m.crash(nil)
			m.restart()
		}
		h.lead = h.leader()
		time.Sleep(10 * testSecond)
		for _, m := range restarted {
			if n := inMemory(m); n < 20 {
				t.Fatalf("member %d keeps only %d entries for the member that is down", m.id, n)
			}
		}
		h.late.restart()
		h.same()
		h.eventually("few entries in memory", func() bool { return max(inMemory(restarted[0]), inMemory(restarted[1])) < 5 })
		h.finish(0)
	})
}

// The last batch of entries is a part of raft's slice. A queue that still refers to it keeps all dropped entries.
func TestDroppedEntriesAreFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTunedCluster(t, func(cfg *Config) { cfg.CatchUpEntries = 1 }, 1)
		defer c.close()
		m := c.leader()
		for i := range 20 {
			c.propose(m, fmt.Sprint(i))
		}
		var old weak.Pointer[raftpb.Entry]
		must.OK(t, m.node.wait(context.Background(), func() {
			ents, _ := m.node.mem.Entries(5, 6, math.MaxUint64)
			old = weak.Make(ents[0])
		}))
		must.OK(t, m.node.Compact(m.state().index))
		time.Sleep(testSecond)
		if runtime.GC(); old.Value() != nil {
			t.Error("something still refers to a dropped entry")
		}
	})
}

func TestPinEndsAtTheCostOfASnapshot(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.data.Store(500 << 10)
		h.write(23)
		h.wantFollower(FromDisk, "")
		h.write(5)
		h.wantFollower(FromSnapshot, EndCost)
		h.write(20)
		h.awaitNothingHeld()
		h.late.restart()
		h.finish(1)
	})
}

func TestPinEndsAtTheRoomOnDisk(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		const room = 400 << 10
		h.spare.Store(room)
		largest := int64(0)
		for range 40 {
			h.write(1)
			largest = max(largest, h.lead.log.HeldBytes(), h.other.log.HeldBytes())
		}
		if largest > room || largest < room-128<<10 {
			t.Errorf("up to %d bytes were held, want nearly %d", largest, room)
		}
		h.wantFollower(FromSnapshot, EndDisk)
		h.late.restart()
		h.finish(1)
	})
}

func TestPinEndsWithoutWrites(t *testing.T) {
	for name, fill := range map[string]func(*holding){
		"other files": func(h *holding) { h.spare.Store(100 << 10) },
		"FreeHeld":    func(h *holding) { must.OK(h.t, h.lead.node.FreeHeld(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			pinTest(t, func(t *testing.T, h *holding) {
				h.write(30)
				fill(h)
				h.awaitNothingHeld()
				h.wantFollower(FromSnapshot, EndDisk)
			})
		})
	}
}

// The entries that are written during a snapshot stay on disk, even if they are larger than the data.
func TestOneSnapshotIsEnough(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.data.Store(0)
		h.write(3)
		h.awaitSnapshot(3 * testSecond)
		h.write(100)
		if f, memory := h.follower(), h.lead.logBytes(); !f.Receiving || f.Again || memory > 64<<10 {
			t.Errorf("the leader reports %+v, and has %d bytes in memory", f, memory)
		}
		h.lead.plan.Add(simfs.Fault{Op: simfs.OpRead, Hook: func(simfs.Op, string) { time.Sleep(5 * testTick) }})
		for h.follower().Source != FromMemory {
			h.write(1)
		}
		h.finish(1)
	})
}

func TestSnapshotThatOutgrowsTheDisk(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.spare.Store(0)
		h.write(10)
		h.awaitSnapshot(testSecond)
		h.write(8)
		if f := h.follower(); f.Again {
			t.Errorf("the leader reports %+v, although the member lacks less than CatchUpBytes", f)
		}
		h.write(8)
		if f := h.follower(); !f.Again || f.Ended != EndDisk || h.lead.log.HeldBytes() > 0 {
			t.Errorf("the leader reports %+v, and holds %d bytes", f, h.lead.log.HeldBytes())
		}
		h.finish(2)
	})
}

func TestUnreadableSegmentCostsOnlyASnapshot(t *testing.T) {
	for _, name := range []string{"damaged", "error", "hangs"} {
		t.Run(name, func(t *testing.T) {
			pinTest(t, func(t *testing.T, h *holding) {
				h.write(50)
				var reads atomic.Int32
				mended := make(chan struct{})
				defer close(mended)
				fault := simfs.Fault{Op: simfs.OpRead, Path: "*4.held"}
				switch name {
				case "damaged":
					fault.FlipBits = []int64{8 * 5000}
				case "error":
					fault.Err = syscall.EIO
				case "hangs":
					fault.Path, fault.Hook = "*[4-9].held", func(simfs.Op, string) { reads.Add(1); <-mended }
				}
				h.lead.plan.Add(fault)
				term := h.lead.node.Status().Term
				h.set(func() { h.snapshotTime = 10 * testTick })
				h.late.restart()
				h.write(5)
				h.eventually("a snapshot", func() bool { return h.follower().Receiving })
				h.wantFollower(FromSnapshot, EndUnreadable)
				h.finish(1)
				if now := h.lead.node.Status().Term; now != term || name == "hangs" && reads.Load() != maxSpanReads {
					t.Errorf("the term rose from %d to %d, and %d reads hang", term, now, reads.Load())
				}
			})
		})
	}
}

// A leader reads a bounded number of bytes ahead of a member, and does not wait for heartbeats to send them.
func TestReadAheadIsBounded(t *testing.T) {
	testenv.SkipLong(t)
	pinTest(t, func(t *testing.T, h *holding) {
		for i := range 24 {
			h.propose(h.lead, fmt.Sprint(i, strings.Repeat("x", 1<<20)))
		}
		h.write(5)
		sent := 0
		h.set(func() {
			h.observe = func(m *raftpb.Message) { // the member stores the first megabyte, and then nothing
				if m.GetTo() == h.late.id && len(m.GetEntries()) > 0 {
					sent++
				}
				h.cut = func(from, _ uint64) bool { return from == h.late.id && sent > 1 }
			}
		})
		h.late.restart()
		h.eventually("entries", func() (ok bool) {
			h.set(func() { ok = sent > 1 })
			return ok
		})
		var ahead int64
		must.OK(t, h.lead.node.wait(t.Context(), func() {
			for _, c := range h.lead.node.mem.ahead {
				ahead += c.span.Bytes
			}
		}))
		h.set(func() {
			if ahead < aheadBytes || ahead > aheadBytes+1100<<10 || sent < 16 {
				t.Errorf("%d bytes were read ahead, and %d messages sent", ahead, sent)
			}
			h.observe, h.cut = nil, nil
		})
		h.finish(0)
	})
}

// Followers hold nothing while their leader announces the index 0.
func TestLeaderWithoutPins(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.set(func() {
			h.observe = func(m *raftpb.Message) {
				if m.GetType() == raftpb.MsgHeartbeat {
					m.Index = nil
				}
			}
		})
		h.write(20)
		if held := h.other.log.HeldBytes(); held > 0 {
			t.Errorf("the follower holds %d bytes", held)
		}
	})
}

// If each read and flush takes 10 ms of virtual time, entries still flow much faster than 10 MB/s of writes.
func TestEntriesFromDiskFlowFast(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		const megabytes = 20
		for i := range megabytes {
			h.propose(h.lead, fmt.Sprint(i, strings.Repeat("x", 1<<20)))
		}
		h.write(5)
		h.slowDisk = func(simfs.Op, string) { time.Sleep(10 * time.Millisecond) }
		h.lead.plan.Add(simfs.Fault{Op: simfs.OpRead, Hook: h.slowDisk})
		h.late.restart()
		begin := time.Now()
		h.same()
		if rate := megabytes / time.Since(begin).Seconds(); rate < 20 {
			t.Errorf("the member has received %.0f MB/s", rate)
		}
	})
}

// The margin is used for a member that receives a snapshot, but not for one that is down.
func TestMarginIsNotForMembersThatAreDown(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.spare.Store(2 << 20)
		h.tune(func(cfg *Config) { cfg.DownMargin = 2 << 20 })
		h.write(10)
		h.wantFollower(FromSnapshot, EndDisk)
		h.awaitSnapshot(2 * testSecond)
		h.write(30)
		h.finish(1)
	})
}

func TestFreeHeldForDownSparesCatchUp(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.write(30)
		must.OK(t, h.lead.node.FreeHeldForDown(1))
		h.wantFollower(FromSnapshot, EndDisk)
		h.awaitSnapshot(2 * testSecond)
		h.write(30)
		must.OK(t, h.lead.node.FreeHeldForDown(1<<30))
		h.finish(1)
	})
}

// A new leader does not know why entries are held. It keeps them for a member that answers, whatever their size.
func TestNewLeaderKeepsBacklog(t *testing.T) {
	for _, answers := range []bool{true, false} {
		pinTest(t, func(t *testing.T, h *holding) {
			h.write(100)
			old := h.lead
			old.crash(nil)
			h.data.Store(0)
			old.restart()
			h.lead = h.leader()
			h.write(1)
			h.wantFollower(FromDisk, "")
			snapshots := 0
			if !answers {
				h.awaitNothingHeld()
				h.wantFollower(FromSnapshot, EndCost)
				snapshots = 1
			}
			h.late.restart()
			h.finish(snapshots)
		})
	}
}

func TestSnapshotBytesLimitPinsWithoutSpare(t *testing.T) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.tune(func(cfg *Config) { cfg.Spare = nil })
		h.data.Store(0)
		h.write(3)
		h.awaitSnapshot(3 * testSecond)
		h.write(45)
		if f := h.follower(); f.Again {
			t.Errorf("the leader reports %+v, although the member lacks less than SnapshotBytes", f)
		}
		h.write(15)
		if f := h.follower(); !f.Again || f.Ended != EndCost {
			t.Errorf("the leader reports %+v", f)
		}
		h.finish(2)
	})
}

// A failure of the WAL is reported at once, also while the review of the pins waits for the disk.
func TestFailureDoesNotWaitForTheReview(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hang, failed atomic.Bool
		disk := make(chan struct{})
		c := newTunedCluster(t, func(cfg *Config) {
			cfg.OnFailure = func() { failed.Store(true) }
			cfg.Spare = func() int64 {
				if hang.Load() {
					<-disk
				}
				return 1 << 30
			}
		}, 1)
		m := c.leader()
		hang.Store(true)
		m.node.review <- struct{}{}
		synctest.Wait()
		m.plan.Add(simfs.Fault{Op: simfs.OpSync, Err: syscall.EIO})
		must.OK(t, m.node.Propose(&Proposal{Data: []byte("a")}))
		synctest.Wait()
		if !failed.Load() || len(m.stopped) > 0 {
			t.Errorf("failure reported: %v; Run has returned: %v", failed.Load(), len(m.stopped) > 0)
		}
		close(disk)
		if err := m.stop(); !errors.Is(err, syscall.EIO) {
			t.Errorf("Run returns %v", err)
		}
	})
}

// A leader that keeps no applied entries still keeps those after a snapshot, until its receiver has them. The sender
// of a snapshot may report its end before the receiver's acknowledgment arrives.
func TestPinOutlastsItsSnapshot(t *testing.T) {
	t.Run("writes during the transfer", func(t *testing.T) { testPinOutlastsItsSnapshot(t, 3) })
	t.Run("writes only after it", func(t *testing.T) { testPinOutlastsItsSnapshot(t, 0) })
}

func testPinOutlastsItsSnapshot(t *testing.T, during int) {
	pinTest(t, func(t *testing.T, h *holding) {
		h.tune(func(cfg *Config) { cfg.CatchUpEntries = 0 })
		h.write(3)
		h.awaitSnapshot(10 * testTick)
		h.write(during)
		h.set(func() {
			h.observe = func(m *raftpb.Message) {
				if m.GetFrom() == h.late.id && m.GetType() == raftpb.MsgAppResp {
					h.cut = func(from, _ uint64) bool { return from == h.late.id }
				}
			}
		})
		h.eventually("the snapshot has arrived", func() bool { return !h.follower().Receiving })
		must.OK(t, h.lead.node.Compact(h.lead.state().index))
		h.write(1)
		h.set(func() {
			h.observe = nil
			h.cut = nil
		})
		h.finish(1)
	})
}
