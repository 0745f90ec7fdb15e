package splitbrain

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap/zaptest"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// run starts the detector of machine 1, lets it decide for a while, and returns it with a function that stops it.
func run(t *testing.T, files vfs.FS, disk string, other *peerInfo) (*Detector, func()) {
	t.Helper()
	if err := files.MkdirAll("/member"); err != nil {
		t.Fatal(err)
	}
	self := infoOf(1, disk, "starting")
	det, err := New(Options{
		FS: files, Dir: "/member", Listens: true, Tick: 100 * time.Millisecond, ElectionTimeout: time.Second, Logger: zaptest.NewLogger(t),
		Committed: []*raftpb.Entry{{Index: new(uint64(2)), Term: new(uint64(2))}, {Index: &self.AppliedIndex, Term: new(uint64(2))}},
		Self:      func() *peerInfo { return proto.CloneOf(self) }, Settled: func() bool { return false }, Found: func(map[uint64][]string) {},
		Configured: func(context.Context) []Address { return nil }, Quiet: func() time.Duration { return 0 },
		Ask: func(ctx context.Context, to Address, _ *peerpb.InfoRequest) (*peerInfo, error) {
			if other != nil && (to.URL == urlOf(2) || to.Member == 2) {
				return other, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	det.Probed(nil, true)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- det.Run(ctx) }()
	time.Sleep(listenTime / 2)
	if other != nil {
		det.Called(other.PeerUrls, true, false)
	}
	time.Sleep(10 * time.Second)
	return det, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// A member remains barred after a restart without the others, until an operator overrules it.
func TestHeldUntilOverruled(t *testing.T) {
	for want, disks := range map[Verdict][2]string{Join: {"sole copy", "good"}, Quarantine: {"good", "successor"}} {
		synctest.Test(t, func(t *testing.T) {
			files := simfs.NewMem()
			life := func(other *peerInfo, want Verdict) {
				t.Helper()
				det, stop := run(t, files, disks[0], other)
				defer stop()
				if got, reason := det.Verdict(); got != want || (det.Floor() != 0) != (want != Serve) {
					t.Errorf("verdict %d, want %d; floor %d: %s", got, want, det.Floor(), reason)
				}
			}
			life(infoOf(2, disks[1], "led"), want)
			life(nil, want)
			if _, err := Overrule(files, "/member"); err != nil {
				t.Fatal(err)
			}
			life(infoOf(2, disks[1], "led"), Serve)
			life(nil, Serve)
			if _, err := Overrule(files, "/member"); !errors.Is(err, ErrNotBarred) {
				t.Errorf("the second order: %v", err)
			}
		})
	}
}

// The only voter listens for callers only as long as its listeners have not done that already.
func TestQuietTimeCountsAsListening(t *testing.T) {
	for quiet, want := range map[time.Duration]time.Duration{0: listenTime, listenTime / 3: listenTime * 2 / 3, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			det, err := New(Options{
				FS: simfs.NewMem(), Dir: "/", Listens: true, Tick: listenTime / 3, ElectionTimeout: time.Second, Logger: zaptest.NewLogger(t),
				Self: func() *peerInfo { return infoOf(1, "sole copy", "starting") }, Quiet: func() time.Duration { return quiet },
				Settled: func() bool { return true }, Found: func(map[uint64][]string) {},
				Configured: func(context.Context) []Address { return nil },
				Ask: func(context.Context, Address, *peerpb.InfoRequest) (*peerInfo, error) {
					return nil, errors.New("refused")
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			det.Probed(nil, true)
			begin := time.Now()
			go func() { _ = det.Run(t.Context()) }() // an error keeps the member from being admitted
			if <-det.Admitted(); time.Since(begin) != want {
				t.Errorf("quiet for %v: admitted after %v, want %v", quiet, time.Since(begin), want)
			}
		})
	}
}

// Raft gets nothing from a leader without the committed entries, even before a round has found the fork.
func TestLeaderWithoutCommittedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		det, stop := run(t, simfs.NewMem(), "good", infoOf(2, "forked", "starting"))
		defer stop()
		for i, x := range []struct {
			kind                       raftpb.MessageType
			from, term, index, logTerm uint64
			passes                     bool
		}{
			{raftpb.MsgApp, 3, 4, 20, 2, true},
			{raftpb.MsgApp, 3, 4, 21, 3, true},
			{raftpb.MsgApp, 3, 1, 15, 1, true}, // deposed
			{raftpb.MsgApp, 3, 5, 20, 3, false},
			{raftpb.MsgHeartbeat, 3, 5, 0, 0, false},
			{raftpb.MsgHeartbeat, 3, 6, 0, 0, true},
			{raftpb.MsgVote, 2, 7, 30, 3, false},
		} {
			m := &raftpb.Message{Type: &x.kind, From: &x.from, Term: &x.term, Index: &x.index, LogTerm: &x.logTerm}
			if got := len(det.Filter([]*raftpb.Message{m}, func() uint64 { return 2 })) == 1; got != x.passes {
				t.Errorf("message %d passes: %t", i, got)
			}
		}
		if err := det.Vouch(t.Context(), 2); err == nil || !strings.Contains(err.Error(), "since term 3") {
			t.Errorf("the data file of a fork: %v", err)
		}
	})
}

// The only voter follows another leader only after it has compared their histories.
func TestOnlyVoterDoubtsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		det, stop := run(t, simfs.NewMem(), "sole copy", infoOf(2, "good", "led"))
		defer stop()
		for from, answers := range map[uint64]bool{2: true, 3: false} {
			for _, want := range []bool{false, answers} {
				m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &from, Term: new(uint64(3))}
				if got := len(det.Filter([]*raftpb.Message{m}, func() uint64 { return 2 })) == 1; got != want {
					t.Errorf("a message of leader %d passes: %t", from, got)
				}
				time.Sleep(5 * time.Second)
			}
		}
	})
}

// An unrelated cluster at the address of a lost member answers a new member before the leader does.
func TestNewMemberWaitsForAllAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := infoOf(2, "good", "led")
		leader.Members[0].Name = ""
		det, err := New(Options{
			FS: simfs.NewMem(), Dir: "/member", Fresh: true, ElectionTimeout: time.Second,
			Self: func() *peerInfo { return infoOf(1, "wiped", "starting") }, Configured: func(context.Context) []Address { return nil },
			Ask: func(_ context.Context, to Address, _ *peerpb.InfoRequest) (*peerInfo, error) {
				if to.Member == 3 {
					return infoOf(3, "unrelated", "led"), nil
				}
				time.Sleep(time.Second)
				return leader, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		if d := decide(det.facts(det.round(t.Context()))); d.verdict != Serve {
			t.Errorf("%+v", d)
		}
	})
}

func TestCallersAndOrdersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		det := new(Detector)
		for i := range uint64(2 * maxCallers) {
			det.Called([]string{urlOf(i)}, false, false)
			det.overrule(sideID{Cluster: i})
		}
		if callers := len(det.callers.all()); callers != maxCallers || len(det.rec.Overruled) != maxOverruled {
			t.Errorf("%d callers, %d orders", callers, len(det.rec.Overruled))
		}
		time.Sleep(2 * time.Second)
		for round := range minRounds { // as after a pause of the process
			if asked := len(det.callers.beginRound(time.Second)); asked != maxCallers {
				t.Errorf("round %d asks %d callers", round, asked)
			}
		}
		if left := det.callers.beginRound(time.Second); len(left) != 0 {
			t.Errorf("old callers remain: %v", left)
		}
	})
}

// Whatever decode accepts is stored again without a change.
func FuzzRecord(f *testing.F) {
	conflict := answerOf(2, "successor", "led", true)
	valid, _ := record{Conflict: &conflict, Predecessor: conflict.Info.Predecessor, Spans: []span{{Term: 2, First: 2, Last: 9, Sample: 3, Sum: 77}}}.encode()
	f.Add(valid)
	f.Add(valid[:len(valid)/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := decode(data)
		if err != nil && string(data) != string(valid) {
			return
		}
		if again, _ := r.encode(); strings.TrimSpace(string(again)) != strings.TrimSpace(string(data)) {
			t.Errorf("%q became %q: %v", data, again, err)
		}
	})
}
