package grayfailure

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/wakeup"
)

// silentPulses is the least number of the leader's intervals after which it is suspected.
const silentPulses = 3

// loop is the state of the goroutine that looks.
type loop struct {
	*Judge
	disk      time.Duration
	late      figure
	measured  time.Time                     // the last time that the two figures were updated
	awake     time.Time                     // since when this process has not been paused
	commits   [holdLooks + lostLooks]uint64 // the commit index at the last looks, the newest first
	sightings sightings
	refusal   refusal
	reason    reason    // of the last look
	since     time.Time // since when each look has had that reason
}

func newLoop(j *Judge) *loop {
	return &loop{
		Judge: j, measured: time.Now(), sightings: sightings{interval: j.interval, logger: j.o.Logger},
		refusal: refusal{interval: j.interval, logger: j.o.Logger},
	}
}

func (l *loop) run(ctx context.Context) {
	ticks := wakeup.Ticks(ctx, l.interval)
	for tick := ticks(); ; {
		var due time.Time
		select {
		case due = <-tick:
			tick = ticks() // before the look, so that a pause in it makes this tick late
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		s, now := l.o.State(), time.Now()
		if now.Sub(l.measured) > 2*l.interval {
			l.awake = now
		}
		if !due.IsZero() {
			l.late.add(now.Sub(due), now.Sub(l.measured), l.interval)
			l.disk, l.measured = l.o.Flushes.look(l.interval), now
			copy(l.commits[1:], l.commits[:])
			l.commits[0] = s.Commit
		}
		l.look(s, now)
	}
}

// look compares the voters, acts on the result, and sends the pulses that are due.
func (l *loop) look(s State, now time.Time) {
	if !slices.Contains(s.Voters, l.o.ID) {
		l.exchange.update(nil, now)
		l.setReport(nil)
		l.refuses.Store("")
		return
	}
	w := l.view(s, now)
	own, silence := w.voters[0].Pulse, l.silence(w, now)
	own.Suspects = silence > 0
	if w.suspected() && l.o.Replace(s.Leader) {
		l.expect(symptom{place{kind: coorddpb.Symptom_SILENT, member: s.Leader}, silence, l.interval})
	}
	w.lasting = l.sightings.update(w.symptoms(), s.Commit != l.commits[len(l.commits)-1], now)
	r := &coorddpb.Fitness{Symptoms: w.lasting}
	if l.o.RefuseWhenSlow {
		cause := w.complaint(w.voters[0])
		if premature(cause, l.interval) {
			cause = nil
		}
		l.refuses.Store(l.refusal.update(complaints[cause.GetKind()], len(w.voters) == len(s.Voters) && w.dispensable(), now))
		if cause != nil {
			l.refusal.cause = cause
		} else if l.refusal.reason != "" { // or doctor would call the cluster healthy during the pause
			r.Symptoms = append(slices.Clip(r.Symptoms), l.refusal.cause)
		}
	}
	for _, v := range w.voters {
		if v.measured() {
			r.Compared = append(r.Compared, v.id)
		}
	}
	var c choice
	if s.Leader == l.o.ID {
		if c = w.choose(); c.reason == noReason && sick(r.Symptoms, l.o.ID) {
			r.Stays = w.whyStays()
		}
	}
	l.follow(c, now)
	l.setReport(r)
	useless := func(m *raftpb.Message) bool { return l.disconnected(m.GetTo()) }
	if pulses := slices.DeleteFunc(l.exchange.publish(own, now), useless); len(pulses) > 0 {
		l.o.Peers.Send(pulses)
	}
}

// follow begins a handover whose reason has lasted, unless one is running.
func (l *loop) follow(c choice, now time.Time) {
	if c.reason != l.reason {
		l.reason, l.since = c.reason, now
	}
	if c.reason == forDisk || c.reason != noReason && now.Sub(l.since) >= holdLooks*l.interval {
		select {
		case l.choices <- c:
			l.since = now
		default:
		}
	}
}

// view collects what this member knows, and learns the moves that others announce.
func (l *loop) view(s State, now time.Time) view {
	others := slices.DeleteFunc(slices.Clone(s.Voters), func(id uint64) bool { return id == l.o.ID })
	links, heard := l.exchange.update(others, now)
	for _, link := range links {
		link.Hears = link.Hears || now.Sub(l.o.Heard(link.To)) < lostLooks*l.interval
	}
	own := &peerpb.Pulse{
		IntervalUs: l.interval.Microseconds(), Leader: s.Leader, Priority: l.o.Priority, Fit: s.Fit, AppliedIndex: s.Applied,
		DiskUs: l.disk.Microseconds(), LateUs: l.late.value.Microseconds(), Links: links,
	}
	for _, v := range heard {
		if v.Move != nil {
			l.history.add(moveOf(v.Move, v.heard))
		}
	}
	if recent := l.history.since(now.Add(-announceLooks * l.interval)); len(recent) > 0 {
		own.Move = recent[len(recent)-1].report(now)
	}
	w := view{
		voters: []voter{{Pulse: own, id: l.o.ID}}, quorum: len(s.Voters)/2 + 1,
		floor: l.interval / 2, patience: l.history.patience, hangs: s.Hangs,
	}
	w.linksFollow = l.history.exhausted(now, coorddpb.Symptom_LINK_DOWN) != nil
	former := l.history.exhausted(now,
		coorddpb.Symptom_SLOW_DISK, coorddpb.Symptom_STARVED, coorddpb.Symptom_SLOW_NETWORK, coorddpb.Symptom_SILENT)
	if l.o.KeepSlowLeader {
		w.restrain = "it has --keep-slow-leader"
	} else if former != nil {
		w.restrain = "two slow or silent leaders were replaced in the last 15 minutes, so the load may be the cause"
	}
	for _, v := range heard {
		connected := l.o.Peers.ActiveSince(v.id)
		v.behind = v.AppliedIndex < l.commits[min(holdLooks+int(max(now.Sub(v.heard), 0)/l.interval), len(l.commits)-1)]
		v.held = l.history.held(v.id, now)
		v.welcome = !connected.IsZero() && now.Sub(connected) >= w.patience && !slices.Contains(former, v.id)
		v.arbiter = !slices.ContainsFunc(s.Voters, func(id uint64) bool { return id != v.id && l.priority(id) <= v.Priority })
		w.voters = append(w.voters, v)
	}
	return w
}

// silence returns the time since the last byte of the leader if this member suspects it, or else 0.
func (l *loop) silence(w view, now time.Time) time.Duration {
	leader := w.find(w.voters[0].Leader)
	if w.restrain != "" || leader.id == l.o.ID || !leader.measured() || leader.Leader != leader.id {
		return 0
	}
	silence := min(now.Sub(leader.heard), now.Sub(l.o.Heard(leader.id)), now.Sub(l.awake))
	if silence < max(l.o.ElectionTimeout/3, silentPulses*micros(leader.IntervalUs)) {
		return 0
	}
	return silence
}
