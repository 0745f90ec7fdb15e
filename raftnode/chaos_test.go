package raftnode

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
)

var seedFlag = flag.Uint64("seed", 0, "run TestChaos with this seed only")

// TestChaos runs three members with a bad network and power cuts. It checks what raft and this
// package promise:
//
//   - All members apply the same entries in the same order.
//   - An acknowledged proposal is never lost or applied twice, even if it was proposed again after
//     the loss of its leader.
//   - A read waits for everything that was acknowledged before it began.
func TestChaos(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4, 5, 6, 7, 8}
	if testing.Short() {
		seeds = seeds[:2]
	}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newChaos(t, seed).run() })
		})
	}
}

type chaos struct {
	*cluster
	rng *rand.Rand // of the test's own goroutine
	// slow disks and compaction exclude each other: Compact would wait for a mutex that a slow
	// flush holds, and time stands still in the bubble while somebody waits for a mutex.
	slow bool

	amu    sync.Mutex
	acked  map[string]uint64 // proposals applied where they were made
	newest uint64            // highest index among them
	origin map[string]uint64
	open   map[uint64]map[string]*Proposal // by member: proposed and neither applied nor given up
	again  int                             // proposals that were repeated

	nextRead uint64
	floor    map[uint64]uint64 // what the read's index must reach
	checked  int
	proposed int
}

func newChaos(t *testing.T, seed uint64) *chaos {
	x := &chaos{rng: rand.New(rand.NewPCG(seed, 7)), acked: map[string]uint64{}, origin: map[string]uint64{}, floor: map[uint64]uint64{},
		open: map[uint64]map[string]*Proposal{1: {}, 2: {}, 3: {}}}
	x.cluster = newCluster(t, 1, 2, 3)
	x.set(func() {
		x.cluster.rng = rand.New(rand.NewPCG(seed, 8))
		x.saveEach = 1 + x.rng.Uint64N(20)
		x.catchUp = NoCatchUp
	})
	x.slow = seed%2 == 1
	if x.slow {
		x.slowDisk = func(simfs.Op, string) { time.Sleep(x.flushTime()) }
	}
	for _, m := range x.members {
		x.hook(m)
		if x.slow {
			m.plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: x.slowDisk})
		}
	}
	return x
}

// flushTime returns the duration of a flush on a slow disk. It is long enough that power cuts
// happen during flushes.
func (x *chaos) flushTime() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	return time.Duration(x.cluster.rng.Int64N(int64(testTick)))
}

func (x *chaos) hook(m *member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied = func(e *raftpb.Entry) {
		x.amu.Lock()
		defer x.amu.Unlock()
		d := string(e.GetData())
		if x.origin[d] == m.id && x.acked[d] == 0 {
			x.acked[d] = e.GetIndex()
			x.newest = max(x.newest, e.GetIndex())
			delete(x.open[m.id], d)
		}
	}
	m.batched = func(b Batch) { x.repeat(m, b) }
}

// repeat proposes again what was lost with a leader, as the package comment describes.
func (x *chaos) repeat(m *member, b Batch) {
	x.amu.Lock()
	defer x.amu.Unlock()
	if b.Snapshot != nil { // it may contain them
		clear(x.open[m.id])
	}
	if len(b.Entries) == 0 {
		return
	}
	term := b.Entries[len(b.Entries)-1].GetTerm()
	for d, p := range x.open[m.id] {
		if p.Term() != 0 && p.Term() < term {
			x.again++
			next := &Proposal{Data: []byte(d)}
			x.open[m.id][d] = next
			_ = m.node.Propose(next) // fails only after the end
		}
	}
}

// meaningful reports whether enough has succeeded for the checks to say anything.
func (x *chaos) meaningful() bool {
	x.amu.Lock()
	defer x.amu.Unlock()
	return x.again > 0 && x.checked >= 20 && len(x.acked) >= 100
}

func (x *chaos) run() {
	defer x.close()
	for range testenv.SeedsUntil(x.t, 1500, "a repeated proposal, 20 reads and 100 acknowledged proposals", x.meaningful) {
		x.step()
		time.Sleep(time.Duration(x.rng.Int64N(int64(2 * testTick))))
	}
	x.set(func() { x.drop, x.dup, x.delay, x.cut = 0, 0, 0, nil })
	for _, m := range x.members {
		if x.down[m.id] {
			m.restart()
		}
	}
	x.propose(x.leader(), "the end")
	x.same()
	x.checkReads()
	x.checkAcked()
	x.t.Logf("%d of %d proposals succeeded, %d were repeated", len(x.acked), x.proposed, x.again)
}

func (x *chaos) step() {
	ids := []uint64{1, 2, 3}
	m := x.members[ids[x.rng.IntN(3)]]
	switch p := x.rng.IntN(100); {
	case p < 60:
		x.proposeSome(m)
	case p < 80:
		x.read(m)
	case p < 84:
		x.checkReads()
		x.prefixes()
	case p < 88:
		x.network()
	case p < 92:
		x.power(m)
	case p < 96:
		if !x.down[m.id] && !x.slow {
			m.mu.Lock()
			at := m.durable.index
			m.mu.Unlock()
			go func() { _ = m.node.Compact(at) }()
		}
	case p < 98:
		if !x.down[m.id] {
			_ = m.node.TransferLeader(ids[x.rng.IntN(3)])
		}
	default:
		time.Sleep(testSecond)
	}
}

func (x *chaos) proposeSome(m *member) {
	if x.down[m.id] {
		return
	}
	for range 1 + x.rng.IntN(5) {
		x.proposed++
		d := fmt.Sprint("p", x.proposed)
		x.amu.Lock()
		p := &Proposal{Data: []byte(d)}
		x.origin[d], x.open[m.id][d] = m.id, p
		x.amu.Unlock()
		if err := m.node.Propose(p); err != nil {
			x.t.Errorf("Propose: %v", err)
		}
	}
}

func (x *chaos) read(m *member) {
	if x.down[m.id] {
		return
	}
	x.amu.Lock()
	x.nextRead++
	id := x.nextRead
	x.floor[id] = x.newest
	x.amu.Unlock()
	if err := m.node.ReadIndex(id); err != nil {
		x.t.Errorf("ReadIndex: %v", err)
	}
}

func (x *chaos) checkReads() {
	for _, m := range x.members {
		m.mu.Lock()
		for id, index := range m.reads {
			x.checked++
			if index < x.floor[id] {
				x.t.Errorf("read %d may see only up to entry %d, but entry %d was acknowledged before it began", id, index, x.floor[id])
			}
			delete(m.reads, id)
		}
		m.mu.Unlock()
	}
}

func (x *chaos) network() {
	x.set(func() {
		x.drop, x.dup, x.delay, x.cut = 0, 0, 0, nil
		switch x.rng.IntN(4) {
		case 0:
			x.drop, x.dup = 0.1*x.rng.Float64(), 0.1*x.rng.Float64()
		case 1:
			x.delay = time.Duration(1 + x.rng.Int64N(int64(4*testTick)))
		case 2:
			alone := 1 + x.rng.Uint64N(3)
			x.cut = func(from, to uint64) bool { return from == alone || to == alone }
		case 3: // in one direction
			deaf := 1 + x.rng.Uint64N(3)
			x.cut = func(_, to uint64) bool { return to == deaf }
		}
	})
}

// power cuts or restores the power of a member. A majority always has power.
func (x *chaos) power(m *member) {
	if x.down[m.id] {
		m.restart()
		return
	}
	if len(x.down) == 0 {
		m.crash(x.rng)
		x.amu.Lock()
		defer x.amu.Unlock()
		clear(x.open[m.id]) // those who waited are gone, too
	}
}

func (x *chaos) checkAcked() {
	data := x.members[1].state().data
	at := map[string]int{}
	for i, d := range data {
		if _, dup := at[d]; dup && d != "" {
			x.t.Errorf("%s was applied twice", d)
		}
		at[d] = i
	}
	x.amu.Lock()
	defer x.amu.Unlock()
	for d, index := range x.acked {
		if _, ok := at[d]; !ok {
			x.t.Errorf("%s, acknowledged at entry %d, is lost", d, index)
		}
	}
	if !slices.Contains(data, "the end") {
		x.t.Error("the last proposal is missing")
	}
}
