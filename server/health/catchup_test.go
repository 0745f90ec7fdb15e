package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/peer"
)

// pair is the leader 1, which applies 1,000 entries a second, and the member 2.
type pair struct {
	t        *testing.T
	begin    time.Time
	leader   atomic.Uint64
	since    atomic.Pointer[time.Time] // of their connection
	stands   atomic.Uint64             // the applied index of member 2, or 0 if it is 10 entries behind
	calls    atomic.Int64
	trackers [2]*CatchUpTracker
	logs     [2]*observer.ObservedLogs
}

// withPair runs a test in virtual time, half a second out of step with the looks.
func withPair(t *testing.T, test func(p *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{t: t, begin: time.Now()}
		p.leader.Store(1)
		p.since.Store(&p.begin)
		for i := range p.trackers {
			id := uint64(i + 1)
			core, logs := observer.New(zap.InfoLevel)
			p.logs[i], p.trackers[i] = logs, &CatchUpTracker{
				ID: id, Leader: p.leader.Load, Members: func() []uint64 { return []uint64{1, 2} },
				Applied: func() uint64 { return p.applied(id) }, Peers: p, Logger: zap.New(core),
			}
			go p.trackers[i].Run(t.Context())
		}
		<-time.After(5*time.Second + time.Second/2)
		test(p)
	})
}

func (p *pair) applied(id uint64) uint64 {
	if at := p.stands.Load(); id == 2 && at > 0 {
		return at
	}
	return 1000 + uint64(time.Since(p.begin).Milliseconds()) - 10*id
}

func (p *pair) ActiveSince(uint64) time.Time { return *p.since.Load() }

func (p *pair) Info(_ context.Context, to uint64, _ *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	p.calls.Add(1)
	return &peerpb.InfoResponse{AppliedIndex: p.applied(to)}, nil
}

// transfer reports a transfer of 100 bytes at entry 5,000 to both ends.
func (p *pair) transfer(x peer.Transfer) {
	x.Index, x.Size, x.Member = 5000, 100, 1
	p.trackers[1].Transferred(x)
	x.Member, x.Outgoing = 2, true
	p.trackers[0].Transferred(x)
}

// after waits for some seconds, and checks the reports of both ends.
func (p *pair) after(seconds time.Duration, want string) {
	p.t.Helper()
	<-time.After(seconds * time.Second)
	for _, tracker := range p.trackers {
		got := ""
		for _, u := range tracker.Report() {
			got += fmt.Sprintf("%d %v snapshots=%d failures=%d %s", u.Member, u.Phase, u.Snapshots, u.Failures, u.Error)
		}
		if got = strings.TrimSpace(got); got != want {
			p.t.Errorf("member %d reports %q, want %q", tracker.ID, got, want)
		}
	}
}

func TestPhases(t *testing.T) {
	withPair(t, func(p *pair) {
		p.stands.Store(1)
		p.transfer(peer.Transfer{})
		p.after(7, "2 CHECKING snapshots=0 failures=0")
		p.transfer(peer.Transfer{Done: 30})
		p.after(7, "2 TRANSFER snapshots=0 failures=0")
		p.transfer(peer.Transfer{Done: 100, Ended: true})
		p.after(7, "2 OPENING snapshots=1 failures=0")
		own, other := p.trackers[1].Reason(), p.trackers[0].Reason()
		if !strings.HasPrefix(own, "it opens") || other != "" {
			t.Errorf("the member has the reason %q, and the leader %q", own, other)
		}
		p.stands.Store(5000)
		p.after(7, "2 ENTRIES snapshots=1 failures=0")
		p.stands.Store(0)
		p.after(1, "")
		for i, phases := range [][]string{
			{"checking the data file for a snapshot", "sending a snapshot", "a member is opening its snapshot",
				"a member is catching up with entries", "a member has caught up"},
			{"waiting while the leader checks its data file", "receiving a snapshot", "opening a snapshot",
				"catching up with entries", "caught up with the leader"},
		} {
			var got, want []string
			for _, line := range p.logs[i].All() {
				got = append(got, line.Message)
			}
			for _, phase := range phases {
				want = append(want, phase, phase) // at its beginning, and after logInterval
			}
			if !slices.Equal(got, want[:len(want)-1]) {
				t.Errorf("member %d has logged %q", i+1, got)
			}
		}
	})
}

// Members that keep up make few calls and log nothing. One that returns and lacks entries has a catch-up.
func TestEntriesAfterReconnect(t *testing.T) {
	withPair(t, func(p *pair) {
		p.after(100, "")
		if calls, lines := p.calls.Load(), p.logs[0].Len()+p.logs[1].Len(); calls != 4 || lines != 0 {
			t.Errorf("%d calls, %d lines", calls, lines)
		}
		p.stands.Store(500)
		p.since.Store(new(time.Now()))
		p.after(2, "2 ENTRIES snapshots=0 failures=0")
		p.stands.Store(0)
		p.after(1, "")
	})
}

func TestFailuresAndRepeats(t *testing.T) {
	withPair(t, func(p *pair) {
		p.stands.Store(1)
		for range 2 {
			p.transfer(peer.Transfer{Ended: true, Err: status.Error(codes.ResourceExhausted, "full")})
		}
		p.after(100, "2 WAITING snapshots=0 failures=2 full")
		if !p.trackers[0].Report()[0].NoRoom {
			t.Error("the report does not name the room")
		}
		p.stands.Store(2)
		p.after(1, "2 ENTRIES snapshots=0 failures=0")
		for range 3 {
			p.transfer(peer.Transfer{Done: 100, Ended: true})
		}
		p.after(1, "2 OPENING snapshots=3 failures=0")
	})
}

// A catch-up is forgotten when the member stays away, and by a leader that has lost its place.
func TestForget(t *testing.T) {
	withPair(t, func(p *pair) {
		p.stands.Store(1)
		p.transfer(peer.Transfer{Done: 100, Ended: true})
		p.since.Store(new(time.Time))
		p.after(30, "2 OPENING snapshots=1 failures=0")
		p.after(31, "")
		p.transfer(peer.Transfer{Done: 100, Ended: true})
		p.leader.Store(2)
		p.after(1, "")
	})
}
