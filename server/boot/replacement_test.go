package boot

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/internal/test/must"
)

// refusingCluster has the members 1 and 2. It elects member 1 at the time elected, and that leader refuses each Join.
type refusingCluster struct {
	ask.Network
	elected time.Time
	refusal error
}

func (c refusingCluster) Info(context.Context, ask.Address, *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	if time.Now().Before(c.elected) {
		return nil, errors.New("no leader")
	}
	return &peerpb.InfoResponse{ClusterId: 7, Leader: 1, Members: []*rpcpb.Member{
		{ID: 1, Name: "m1", PeerURLs: []string{"http://m1:2380"}}, {ID: 2, Name: "m2", PeerURLs: []string{"http://m2:2380"}},
	}}, nil
}

func (c refusingCluster) Join(context.Context, string, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return nil, c.refusal
}

func (refusingCluster) Answer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) func() error {
	return func() error { return nil }
}

func (refusingCluster) LastCaller() ([]string, time.Time) { return nil, time.Time{} }

// While the leader refuses, the member waits, and gives the leader's reason.
func TestAutoRejoinWaitsForTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const text = "member 2 at http://m2:2380 still runs"
		cfg := founder(t)
		must.OK(t, cfg.Dir.Make())
		var waits string
		cfg.OnWait, cfg.ElectionTimeout = func(reason string) { waits = reason }, time.Second
		cfg.Network = refusingCluster{elected: time.Now().Add(time.Second), refusal: status.Error(codes.FailedPrecondition, text)}
		former := splitbrain.Former{Identity: splitbrain.Identity{Member: 2, Cluster: 7, Others: []string{"http://m1:2380"}}}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := newReplacement(cfg, former, autoRejoin{}, errors.New("damage")).run(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the member has not waited: %v", err)
		}
		if !strings.Contains(waits, text) {
			t.Errorf("the member waits because %s", waits)
		}
	})
}

// admittingCopy is like refusingCluster, but admits each member.
type admittingCopy struct {
	refusingCluster
	predecessor *peerpb.Predecessor
}

func (c admittingCopy) Join(context.Context, string, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return &peerpb.JoinResponse{Predecessor: c.predecessor}, nil
}

// The settings list m3 of the source. The copy has taken over the address of m1.
func TestDamagedMemberOfCopyAvoidsItsSource(t *testing.T) {
	t.Parallel()
	const taken, ofSource = "http://m1:2380", "http://m3:2380"
	p := &peerpb.Predecessor{CopyOf: &peerpb.CopySource{Origin: 5, PeerUrls: []string{taken, ofSource}}}
	cfg, c := admitted(t)
	cfg.InitialCluster = "source=" + ofSource
	cfg.Network = admittingCopy{predecessor: p}
	self := splitbrain.Identity{Member: 2, Cluster: 7, Others: []string{taken}}
	a := newReplacement(cfg, splitbrain.Former{Identity: self, Predecessor: p}, autoRejoin{}, errors.New("damage"))
	others := a.addresses(t.Context())
	if len(others) != 1 || others[0].URL != taken {
		t.Errorf("the member asks at %v", others)
	}
	must.OK(t, a.round(t.Context(), others))

	c.Predecessor = a.state.Predecessor
	must.OK(t, replaceFiles(cfg, c))
	if got := must.Get(splitbrain.Recall(cfg.Dir.FS, cfg.Dir.Member()))(t).Lineage(); got.Source != 5 {
		t.Errorf("the new member begins with %+v", got)
	}
}

// A question does not outlast its caller if the disk hangs.
func TestReplacementWithHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &replacement{readWAL: func() <-chan struct{} { return nil }}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.answer(ctx, nil); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("got %v", err)
		}
	})
}
