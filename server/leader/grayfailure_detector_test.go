package leader

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

func text(symptoms ...*coorddpb.Symptom) string {
	var all []string
	for _, s := range symptoms {
		all = append(all, strings.TrimSuffix(fmt.Sprint(s.Kind, " ", s.Member, "-", s.Other), "-0"))
	}
	return strings.Join(all, ", ")
}

func priorities(all ...int64) func(*rig) {
	return func(r *rig) {
		for i, p := range all {
			r.machines[uint64(i+1)].priority = p
		}
	}
}

func slowDisks(ids ...uint64) func(*rig) {
	return func(r *rig) {
		for _, id := range ids {
			r.machines[id].flush = 200 * ms
		}
	}
}

func network(a, b uint64, d time.Duration) func(*rig) {
	return func(r *rig) { r.delay = between(a, b, d) }
}

func heal(r *rig) {
	r.delay = between(0, 0, 0)
	for _, m := range r.machines {
		m.flush, m.pause, m.hangs = ms, 0, false
	}
}

func TestSickLeaderIsReplacedOnce(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct {
		fault          func(*rig)
		within         time.Duration
		cause, remains string
	}{
		"disk":    {slowDisks(1), 2500 * ms, "SLOW_DISK 1", "SLOW_DISK 1"},
		"starved": {func(r *rig) { r.machines[1].pause = 200 * ms }, 2500 * ms, "STARVED 1", "STARVED 1"},
		"network": {network(1, 0, 80*ms), 2500 * ms, "SLOW_NETWORK 1", "SLOW_NETWORK 1"},
		"link":    {network(1, 2, -1), 3000 * ms, "LINK_DOWN 1-2", "LINK_DOWN 1-2"},
		"silent":  {network(1, 0, -1), 450 * ms, "SILENT 1", ""},
		"hanging": {func(r *rig) { r.machines[1].hangs = true }, 150 * ms, "HANGING_DISK 1", ""},
	} {
		for _, size := range []uint64{3, 5} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				inRig(t, size, priorities(1), func(r *rig) {
					r.with(func() { c.fault(r) })
					r.after(c.within, 1, 0)
					r.after(time.Minute, 1, 0) // despite its priority
					for _, id := range r.ids[1:] {
						got := r.detectors[id].Report()
						if len(got.Moves) != 1 || text(got.Moves[0].Cause) != c.cause || text(got.Symptoms...) != c.remains ||
							r.detectors[id].Moves()[got.Moves[0].Cause.Kind] != 1 {
							r.t.Errorf("voter %d reports %v", id, got)
						}
					}
					r.with(func() { heal(r) })
					r.after(15*time.Second, 2, 1)
					r.after(15*time.Second, 2, 1)
					if got := r.detectors[2].Report(); len(got.Symptoms) > 0 || len(got.Compared) != int(size) {
						r.t.Errorf("after the fault: %v", got)
					}
				})
			})
		}
	}
}

func TestLeaderStays(t *testing.T) {
	testenv.SkipLong(t)
	others := func(change func(*machine)) func(*rig) {
		return func(r *rig) { change(r.machines[2]); change(r.machines[3]) }
	}
	for name, c := range map[string]struct {
		setUp, fault    func(*rig)
		symptoms, stays string
	}{
		"no fault":               {nil, heal, "", ""},
		"all disks are slow":     {nil, slowDisks(1, 2, 3), "", ""},
		"below the floor":        {nil, func(r *rig) { r.machines[1].flush = 40 * ms }, "", ""},
		"a distant site":         {network(1, 0, 80*ms), func(*rig) {}, "", ""},
		"a slow follower":        {nil, slowDisks(2), "SLOW_DISK 2", ""},
		"a dead follower":        {nil, network(2, 0, -1), "", ""},
		"one slow link":          {nil, network(1, 2, 80*ms), "SLOW_LINK 1-2", ""},
		"a link of followers":    {nil, network(2, 3, -1), "LINK_DOWN 2-3", ""},
		"each majority needs it": {network(3, 0, -1), slowDisks(1), "SLOW_DISK 1", "no voter"},
		"the others are behind":  {others(func(m *machine) { m.behind = true }), slowDisks(1), "SLOW_DISK 1", "no voter"},
		"the others are unfit":   {others(func(m *machine) { m.unfit = true }), slowDisks(1), "SLOW_DISK 1", "no voter"},
		"only the arbiter":       {func(r *rig) { priorities(1, 1)(r); r.machines[2].unfit = true }, slowDisks(1), "SLOW_DISK 1", "no voter"},
		"slow, with the flag":    {func(r *rig) { r.machines[1].keep = true }, slowDisks(1), "SLOW_DISK 1", "--keep-slow-leader"},
		"silent, with the flag":  {others(func(m *machine) { m.keep = true }), network(1, 0, -1), "", ""},
		"a large message":        {func(r *rig) { r.machines[1].trickles = true }, network(1, 0, -1), "", ""},
		"the others were paused": {others(func(m *machine) { m.pause = 400 * ms }), network(1, 0, -1), "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, 3, c.setUp, func(r *rig) {
				r.with(func() { c.fault(r) })
				r.after(time.Minute, 0, 1)
				got := r.detectors[1].Report()
				if text(got.Symptoms...) != c.symptoms || !strings.Contains(got.Stays, c.stays) || c.stays == "" && got.Stays != "" {
					r.t.Errorf("the leader reports %v", got)
				}
			})
		})
	}
}

func TestStarvedClusterBlamesNoDisk(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		r.with(func() {
			for _, m := range r.machines {
				m.pause = 200 * ms
			}
			r.machines[2].flush = time.Second
		})
		r.after(time.Minute, 0, 1)
		if got := r.detectors[1].Report().Symptoms; len(got) > 0 {
			r.t.Errorf("symptoms: %v", got)
		}
	})
}

func TestOneStallMovesNothing(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		for range 10 {
			r.detectors[1].o.Flushes.Add(900 * ms)
			r.after(4*time.Second, 0, 1)
		}
	})
}

func TestLossyFollowerMovesNothingAndStaysReported(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		for i := range 10 {
			for _, phase := range []func(*rig){network(2, 0, 80*ms), heal, network(1, 2, -1), heal} {
				r.with(func() { phase(r) })
				r.after(4*time.Second, 0, 1)
				if got := text(r.detectors[3].Report().Symptoms...); !strings.Contains(got, "SLOW_NETWORK 2") {
					r.t.Fatalf("round %d: the symptoms are %q", i, got)
				}
			}
		}
	})
}

func TestSlowDiskAgesOnlyWithWrites(t *testing.T) {
	s, now := grayTracker{interval: minInterval, logger: zap.NewNop()}, time.Now()
	var got []*coorddpb.Symptom
	for i := range time.Duration(100) {
		got = s.update([]symptom{{symptomKey: symptomKey{kind: coorddpb.Symptom_SLOW_DISK}}}, i <= 20, now.Add(i*minInterval))
	}
	if len(got) != 1 || got[0].AgeMs != 2000 {
		t.Errorf("symptoms: %v", got)
	}
}

func TestFullLinkIsNotDown(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		r.with(func() {
			r.machines[1].trickles = true
			r.delay = func(from, to uint64) time.Duration {
				if from == 1 && to == 2 {
					return -1
				}
				return 0
			}
		})
		r.after(time.Minute, 0, 1)
		for id, det := range r.detectors {
			if got := det.Report(); len(got.Symptoms) > 0 {
				r.t.Errorf("voter %d reports %v", id, got)
			}
		}
		r.with(func() { r.machines[1].trickles = false })
		r.after(3*time.Second, 1, 3)
	})
}

func TestDeadLinkThatFollowsTheLeader(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		for range 10 {
			r.with(func() { network(r.leader, 2, -1)(r) })
			r.wait(30 * time.Second)
		}
		r.after(0, 2, 1)
	})
}

func TestReturningVoterReachesTheLeaderLast(t *testing.T) {
	inRig(t, 3, network(2, 0, -1), func(r *rig) {
		r.with(func() { network(1, 2, -1)(r) })
		r.after(8*time.Second, 0, 1)
		r.after(5*time.Second, 1, 3)
	})
}

func TestSlownessThatFollowsTheLeader(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		load := func(d time.Duration) {
			for range d / time.Second {
				r.with(func() { heal(r); slowDisks(r.leader)(r) })
				r.wait(time.Second)
			}
		}
		load(15 * time.Minute)
		r.after(0, 2, 0)
		load(time.Minute)
		r.after(0, 4, 0)
	})
}

// After two moves, nothing could replace the preferred voter, so it must not lead.
func TestPreferredVoterThatIsSlowAgainAndAgain(t *testing.T) {
	testenv.SkipLong(t)
	inRig(t, 3, priorities(2, 1), func(r *rig) {
		for range 7 {
			r.with(func() { slowDisks(1)(r) })
			r.wait(time.Minute)
			r.with(func() { heal(r) })
			r.wait(time.Minute)
		}
		r.after(0, 3, 2)
		r.after(2*time.Minute, 4, 1)
	})
}

func TestFailedHandoversBecomeRare(t *testing.T) {
	inRig(t, 3, func(r *rig) { r.machines[2].priority, r.machines[2].balks = 1, true }, func(r *rig) {
		r.after(5*time.Minute, 0, 1)
		r.with(func() {
			if r.attempts != 5 { // after waits of 10, 20, 40 and 80 s
				r.t.Errorf("%d attempts", r.attempts)
			}
		})
	})
}

func TestChoiceFromBeforeASetbackIsDropped(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		det, c := r.detectors[1], choice{reason: forPriority, to: voter{Pulse: new(peerpb.Pulse), id: 2}}
		det.history.penalize(2, time.Now())
		det.transferLeadership(r.t.Context(), c)
		r.after(0, 0, 1)
		c.to.penalized = true // the rule knew of the penalty
		det.transferLeadership(r.t.Context(), c)
		r.after(0, 1, 2)
	})
}

func TestSickVoterIsTheLastSuccessor(t *testing.T) {
	inRig(t, 3, func(r *rig) { priorities(3, 2, 1)(r); slowDisks(2)(r) }, func(r *rig) {
		if a, b := r.detectors[1].Rank(2), r.detectors[1].Rank(3); a != math.MinInt64 || b != 1 || !r.detectors[2].Faulty() || r.detectors[3].Faulty() {
			r.t.Errorf("ranks %d and %d", a, b)
		}
	})
}

func TestUnfitVoterIsTheLastSuccessor(t *testing.T) {
	inRig(t, 3, func(r *rig) { priorities(3, 2, 1)(r); r.machines[2].unfit = true }, func(r *rig) {
		if a, b := r.detectors[1].Rank(2), r.detectors[1].Rank(3); a != math.MinInt64 || b != 1 {
			r.t.Errorf("ranks %d and %d", a, b)
		}
		r.with(func() { r.machines[2].unfit = false })
		r.wait(time.Second)
		if got := r.detectors[1].Rank(2); got != 2 {
			r.t.Errorf("rank %d after the trouble has ended", got)
		}
	})
}

func TestRareWritesShowASlowDisk(t *testing.T) {
	var f Flushes
	idle := func(intervals int) (delay time.Duration) {
		for range intervals {
			delay = f.update(minInterval)
		}
		return delay
	}
	for range 5 {
		f.Add(200 * ms)
		idle(100)
	}
	if slow, later := idle(1), idle(idleIntervals); slow != 200*ms || later != 0 {
		t.Errorf("the p67 is %v, and %v after a minute without writes", slow, later)
	}
}

func TestMovesAreBounded(t *testing.T) {
	h := &NewGrayDetector(GrayOptions{ElectionTimeout: time.Second}).history
	for term := range uint64(2 * maxMoves) {
		h.add(move{term: term + 1, at: time.Now()})
	}
	if got := h.since(time.Time{}); len(got) != maxMoves || got[maxMoves-1].term != 2*maxMoves {
		t.Errorf("moves: %v", got)
	}
}

func TestOnlyVoterRestsUntilAnotherJoins(t *testing.T) {
	l := newLoop(NewGrayDetector(GrayOptions{
		ID:              1,
		ElectionTimeout: time.Second,
		Peers:           &machine{r: new(rig)},
		Heard:           func(uint64) time.Time { return time.Time{} },
		Logger:          zap.NewNop(),
	}))
	alone := GrayState{Voters: []uint64{1}, Leader: 1}
	if n := testing.AllocsPerRun(100, func() { l.evaluate(alone, time.Now()) }); n > 0 || l.Report() == nil {
		t.Errorf("an evaluation makes %v allocations, and the report is %v", n, l.Report())
	}
	l.evaluate(GrayState{Voters: []uint64{1, 2}, Leader: 1}, time.Now())
	if links := l.exchange.own.GetLinks(); len(links) != 1 {
		t.Errorf("the pulse has the links %v", links)
	}
}

func FuzzPulse(f *testing.F) {
	for _, n := range []int64{1, math.MinInt64, math.MaxInt64} {
		data, _ := (&peerpb.Pulse{
			SentUs: n, EchoUs: n, IntervalUs: n, DiskUs: n, Leader: 1, Fit: true, Move: &coorddpb.LeaderMove{AgeMs: n},
			Links: []*peerpb.PulseLink{{To: 2, Up: true, DelayUs: n}, {To: 9, AgeMs: n}},
		}).MarshalVT()
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		never := func(uint64) time.Time { return time.Time{} }
		det := NewGrayDetector(GrayOptions{ID: 1, ElectionTimeout: time.Second, Peers: &machine{r: new(rig)}, Heard: never, Logger: zap.NewNop()})
		l, s := newLoop(det), GrayState{Voters: []uint64{1, 2, 3}, Leader: 1}
		l.evaluate(s, time.Now())
		pulse := &raftpb.Message{Type: new(raftpb.MsgBeat), From: new(uint64(2)), To: new(uint64(1)), Context: data}
		other := &raftpb.Message{Type: new(raftpb.MsgApp)}
		if rest := det.Receive([]*raftpb.Message{pulse, other}); len(rest) != 1 || rest[0] != other {
			t.Errorf("Raft gets %v", rest)
		}
		l.evaluate(s, time.Now())
	})
}

func TestLossOnQuietLinksIsFound(t *testing.T) {
	inRig(t, 3, nil, func(r *rig) {
		r.with(func() {
			r.delay = func(from, to uint64) time.Duration {
				// Events at the same virtual time have a random order, so no pulse arrives together with a tick or
				// with an earlier pulse.
				const latency, stall = ms, 200 * ms
				if stalled := time.Since(r.start) % (1130 * ms); (from == 1 || to == 1) && stalled < stall {
					// TCP holds all later data until it has sent a lost packet again, and keeps their order.
					return latency + stall - stalled + stalled/1000
				}
				return latency
			}
		})
		r.after(5*time.Second, 0, 1)
		r.after(30*time.Second, 1, 0)
		if got := text(r.detectors[2].Report().Symptoms...); !strings.Contains(got, "SLOW_") {
			t.Errorf("symptoms: %q", got)
		}
	})
}
