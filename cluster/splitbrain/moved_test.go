package splitbrain

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// voter is another member that runs. Its log ends in term 3, and it knows of no commit after index 10.
type voter struct {
	machine  uint64
	disk     string
	phase    string
	last     uint64
	deposed  bool // it takes itself for the leader, but has no quorum
	followed bool // it follows machine 3
}

func (v voter) answer(r *peerpb.InfoRequest) (*peerInfo, error) {
	if r.Confirmed && v.deposed {
		return nil, errors.New("no quorum")
	}
	c := infoOf(v.machine, v.disk, v.phase)
	if v.followed {
		c.Leader = 3
	}
	if r.Report {
		c.Report = &coorddpb.MemberReport{Position: &coorddpb.LogPosition{Term: 3, Index: v.last}}
	}
	return c, nil
}

// runMoved starts the detector of member 1 at a new address, and lets it decide for a while. Its log ends at index 10
// of term 2. It runs until the test ends.
func runMoved(t *testing.T, files vfs.FS, others ...voter) *Detector {
	t.Helper()
	self := infoOf(1, "lagging", "starting")
	self.PeerUrls = []string{urlOf(9)}
	det := must.Get(New(Options{
		FS:              files,
		Dir:             "/",
		Tick:            100 * time.Millisecond,
		ElectionTimeout: time.Second,
		Logger:          zap.NewNop(),
		Committed:       []*raftpb.Entry{{Index: new(uint64(10)), Term: new(uint64(2))}},
		Self:            func() *peerInfo { return proto.CloneOf(self) },
		Position:        func() *coorddpb.LogPosition { return &coorddpb.LogPosition{Term: 2, Index: 10} },
		Stored:          func(uint64) ([]string, uint64) { return []string{urlOf(1)}, 5 },
		Settled:         func() bool { return false },
		Found:           func(map[uint64][]string) {},
		Configured:      func(context.Context) []Address { return nil },
		Ask: func(_ context.Context, to Address, r *peerpb.InfoRequest) (*peerInfo, error) {
			if i := slices.IndexFunc(others, func(v voter) bool { return v.machine == to.Member }); i >= 0 {
				return others[i].answer(r)
			}
			return nil, errors.New("refused")
		},
	}))(t)
	det.Probed(nil, false)
	go func() { _ = det.Run(t.Context()) }() // an error shows in the verdict
	time.Sleep(10 * time.Second)
	return det
}

// hears reports whether Raft gets a message of member 2.
func hears(det *Detector, kind raftpb.MessageType, term, logTerm, index uint64) bool {
	m := &raftpb.Message{
		Type:    &kind,
		From:    new(uint64(2)),
		Term:    &term,
		LogTerm: &logTerm,
		Index:   &index,
	}
	return len(det.Filter([]*raftpb.Message{m}, func() uint64 { return 2 })) == 1
}

func TestMovedMemberVotesByItsMark(t *testing.T) {
	behind := voter{machine: 2, disk: "lagging", phase: "leaderless", last: 20}
	ahead := voter{machine: 3, disk: "lagging", phase: "leaderless", last: 30}
	leader := voter{machine: 3, disk: "lagging", phase: "led", last: 30}
	follower, deposed := behind, leader
	follower.followed = true
	deposed.deposed = true
	for name, c := range map[string]struct {
		others  []voter
		hasMark bool
	}{
		"a leader":           {[]voter{leader}, true},
		"all voters":         {[]voter{behind, ahead}, true},
		"a voter is down":    {[]voter{behind}, false},
		"a voter was wiped":  {[]voter{behind, {machine: 3, disk: "wiped", phase: "starting"}}, false},
		"only a follower":    {[]voter{follower}, false},
		"a leader of nobody": {[]voter{deposed}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				det := runMoved(t, simfs.NewMem(), c.others...)
				for _, kind := range []raftpb.MessageType{raftpb.MsgPreVote, raftpb.MsgVote} {
					if hears(det, kind, 4, 3, 29) || hears(det, kind, 4, 2, 40) {
						t.Errorf("%v of a candidate that lacks entries passes", kind)
					}
					if got := hears(det, kind, 4, 3, 30); got != c.hasMark {
						t.Errorf("%v of the best candidate passes: %t", kind, got)
					}
				}
				if hears(det, raftpb.MsgHeartbeat, 2, 0, 0) || hears(det, raftpb.MsgHeartbeat, 3, 0, 0) != c.hasMark {
					t.Error("the member follows the wrong leaders")
				}
				det.Commit([]*raftpb.Entry{{Index: new(uint64(29)), Term: new(uint64(3))}})
				if det.Floor() != math.MaxUint64 {
					t.Error("the member campaigns before its log has reached the mark")
				}
				det.Commit([]*raftpb.Entry{{Index: new(uint64(30)), Term: new(uint64(3))}})
				if campaigns := det.Floor() == 0; campaigns != c.hasMark {
					t.Errorf("at the mark, the member campaigns: %t", campaigns)
				}
			})
		})
	}
}

// The order seats the member, but keeps it from leading without entries that it knows to be committed.
func TestOverruleSeatsMovedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := simfs.NewMem()
		det := runMoved(t, files, voter{machine: 2, disk: "good", phase: "leaderless", last: 20})
		if _, reason := det.Verdict(); !strings.Contains(reason, "start m3 at") || !strings.Contains(reason, "coordd overrule") {
			t.Errorf("the member waits because %q", reason)
		}
		must.Get(Overrule(files, "/"))(t)
		time.Sleep(10 * time.Second)
		if votes := hears(det, raftpb.MsgVote, 4, 3, 20); !votes || det.Floor() != 20 {
			t.Errorf("after the order, the member votes: %t; its floor is %d", votes, det.Floor())
		}
	})
}

// hearsListing reports whether Raft gets a message of member 2, whose data have member 1 at the address of a machine
// after a number of changes. The data of member 1 have machine 1 after 5 changes.
func hearsListing(det *Detector, kind raftpb.MessageType, machine, changes uint64) bool {
	msgs := []*raftpb.Message{{
		Type: &kind,
		From: new(uint64(2)),
		To:   new(uint64(1)),
		Term: new(uint64(4)),
	}}
	sender := Detector{o: Options{Stored: func(uint64) ([]string, uint64) { return []string{urlOf(machine)}, changes }}}
	sender.AddListings(msgs)
	return len(det.Filter(msgs, func() uint64 { return 2 })) == 1
}

// Members of other releases expect the listing in exactly this field and form.
func TestListingOnTheWire(t *testing.T) {
	urls := []string{"http://a:2380", "http://b:2380"}
	sender := Detector{o: Options{Stored: func(uint64) ([]string, uint64) { return urls, 6 }}}
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}
	sender.AddListings([]*raftpb.Message{heartbeat})
	if got, want := heartbeat.GetVote(), uint64(6<<32|0x5e5167df); got != want {
		t.Errorf("Vote is %#x, want %#x: the changes, and the CRC-32 of the URLs", got, want)
	}
}

func TestNewerAddressUnseats(t *testing.T) {
	for _, kind := range []raftpb.MessageType{raftpb.MsgPreVote, raftpb.MsgVote, raftpb.MsgHeartbeat, raftpb.MsgApp} {
		t.Run(kind.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				det := runMoved(t, simfs.NewMem())
				det.Probed([]string{urlOf(1)}, true)
				if hearsListing(det, kind, 7, 6) {
					t.Error("the member hears a sender that lists it at a newer address")
				}
				det.Probed([]string{urlOf(1)}, true)
				if det.Seated() {
					t.Error("the old address seats the member again")
				}
				det.Probed([]string{urlOf(7)}, true)
				if !hearsListing(det, kind, 7, 6) {
					t.Error("the new address does not seat the member")
				}
			})
		})
	}
}

func TestOtherListingsLeaveTheSeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		det := runMoved(t, simfs.NewMem())
		det.Probed([]string{urlOf(1)}, true)
		if !hearsListing(det, raftpb.MsgVote, 7, 4) {
			t.Error("an older address unseats the member")
		}
		if !hearsListing(det, raftpb.MsgHeartbeat, 1, 6) {
			t.Error("a change of another member unseats the member")
		}
		if !hearsListing(det, raftpb.MsgHeartbeat, 7, 7) {
			t.Error("the leader that the member follows unseats it")
		}
	})
}
