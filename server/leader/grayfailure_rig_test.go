package leader

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

const ms = time.Millisecond

// rig is a cluster of detectors without Raft, in which voter 1 leads at first. The simulation tests
// them with real members.
type rig struct {
	t         *testing.T
	start     time.Time
	ids       []uint64
	detectors map[uint64]*GrayDetector

	mu       sync.Mutex
	machines map[uint64]*machine
	delay    func(from, to uint64) time.Duration // below 0 if the message is lost
	leader   uint64
	term     uint64
	attempts int // to hand over
}

type machine struct {
	r  *rig
	id uint64

	priority      int64
	refuses       bool
	keep          bool
	mute          bool // it sends no pulses
	flush, pause  time.Duration
	hangs, unfit  bool
	behind, balks bool
	trickles      bool // bytes of a large message arrive from it
}

// inRig runs a test after the cluster has been up for 20 s.
func inRig(t *testing.T, size uint64, setUp func(*rig), test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, start: time.Now(), detectors: map[uint64]*GrayDetector{}, machines: map[uint64]*machine{}}
		r.delay = func(_, _ uint64) time.Duration { return 0 }
		for id := uint64(1); id <= size; id++ {
			r.ids, r.machines[id] = append(r.ids, id), &machine{r: r, id: id, flush: ms}
		}
		if setUp != nil {
			setUp(r)
		}
		for id, m := range r.machines {
			if !m.mute {
				r.detectors[id] = NewGrayDetector(GrayOptions{
					ID: id, Priority: m.priority, KeepSlowLeader: m.keep, RefuseWhenSlow: m.refuses, Tick: 100 * ms, ElectionTimeout: time.Second,
					Peers: m, Flushes: new(Flushes), State: m.state, Heard: r.heard, MoveLeader: r.move, Replace: m.replace,
					Logger: zap.NewNop(),
				})
			}
		}
		r.elect(1)
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		for id, det := range r.detectors {
			wg.Go(func() { _ = det.Run(t.Context()) })
			wg.Go(func() { r.machines[id].drive(t.Context(), det) })
		}
		time.Sleep(20 * time.Second)
		test(r)
	})
}

func (r *rig) with(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// elect needs the lock.
func (r *rig) elect(id uint64) {
	r.leader = id
	r.term++
	for _, det := range r.detectors {
		det.NoteLeader(id, r.term)
	}
}

func (r *rig) move(_ context.Context, to uint64) (err error) {
	r.with(func() {
		if r.attempts++; r.machines[to].balks {
			err = errors.New("timeout")
		} else {
			r.elect(to)
		}
	})
	return err
}

func (r *rig) heard(id uint64) (at time.Time) {
	r.with(func() {
		if r.machines[id].trickles {
			at = time.Now()
		}
	})
	return at
}

// wait lets virtual time pass.
func (r *rig) wait(d time.Duration) { time.Sleep(d) }

// after waits, and checks the number of changes so far, and the leader unless it is 0.
func (r *rig) after(wait time.Duration, changes, leader uint64) {
	r.t.Helper()
	time.Sleep(wait)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.term-1 != changes || leader != 0 && r.leader != leader {
		r.t.Fatalf("at %v, %d leads after %d changes, want %d after %d", time.Since(r.start), r.leader, r.term-1, leader, changes)
	}
}

// between delays the link between two voters, or all links of a if b is 0.
func between(a, b uint64, d time.Duration) func(from, to uint64) time.Duration {
	return func(from, to uint64) time.Duration {
		if from == a && (b == 0 || to == b) || to == a && (b == 0 || from == b) {
			return d
		}
		return 0
	}
}

// drive flushes, and sends messages between the leader and the followers.
func (m *machine) drive(ctx context.Context, det *GrayDetector) {
	for ctx.Err() == nil {
		var flush time.Duration
		var msgs []*raftpb.Message
		m.r.with(func() {
			flush = max(m.flush, m.pause)
			for _, to := range m.r.ids {
				if to != m.id && (to == m.r.leader || m.id == m.r.leader) {
					msgs = append(msgs, &raftpb.Message{Type: new(raftpb.MsgHeartbeat), To: &to})
				}
			}
		})
		time.Sleep(max(flush, 100*ms))
		det.o.Flushes.Add(flush)
		m.Send(det.Attach(msgs, time.Now()))
	}
}

func (m *machine) state() (s GrayState) {
	var pause time.Duration
	m.r.with(func() { pause = m.pause })
	time.Sleep(pause)
	m.r.with(func() {
		s = GrayState{Voters: m.r.ids, Leader: m.r.leader, Commit: uint64(time.Since(m.r.start)), Fit: !m.unfit && !m.hangs, Hangs: m.hangs}
		if !m.behind {
			s.Applied = s.Commit
		}
	})
	return s
}

func (m *machine) replace(leader uint64) bool {
	time.AfterFunc(10*ms, func() {
		m.r.with(func() {
			if m.r.leader == leader {
				m.r.elect(m.id)
			}
		})
	})
	return true
}

func (m *machine) Send(msgs []*raftpb.Message) {
	m.r.with(func() {
		for _, msg := range msgs {
			if det, d := m.r.detectors[*msg.To], m.r.delay(m.id, *msg.To); det != nil && d >= 0 && *msg.Type == raftpb.MsgBeat {
				time.AfterFunc(d, func() { det.Receive([]*raftpb.Message{msg}) })
			}
		}
	})
}

func (m *machine) ActiveSince(uint64) time.Time { return m.r.start }
