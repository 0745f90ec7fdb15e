package ask

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errcode"
)

// patient is a limit that no test reaches.
const patient = 5 * time.Minute

func wantFinding(t *testing.T, got Finding, presence Presence, cause Cause) {
	t.Helper()
	if got.Presence != presence || got.Cause != cause || (got.Err == nil) != (presence == Running) {
		t.Errorf("got %+v, want %s with the cause %s", got, presence, cause)
	}
}

// The refusals of a waiting member keep their meaning on their way through gRPC.
func TestProbeOfWaitingMembers(t *testing.T) {
	damaged := errcode.Status(codes.Unavailable, advice.Errorf(advice.WaitsWithDamage, "any words"))
	for cause, c := range map[Cause]struct {
		presence Presence
		cluster  uint64
		refusal  *status.Status
	}{
		NoData:       {Empty, 0, nil},
		OnlyID:       {Unclear, 9, nil},
		NoAnswer:     {Unclear, 0, status.New(codes.Unavailable, "it has stopped")},
		ReadsArchive: {Empty, 0, errcode.Status(codes.Unavailable, advice.Errorf(advice.ReadsArchive, "any words"))},
		WithoutWAL:   {Damaged, 0, damaged},
		WithWAL:      {Damaged, 9, must.Get(damaged.WithDetails(&peerpb.InfoResponse{ClusterId: 9}))(t)},
	} {
		ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		startup := peer.NewStartupServer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
			return &peerpb.FoundResponse{ClusterId: c.cluster}, c.refusal.Err()
		})
		startup.Serve(ln)
		got := Prober{new(Port), Dial, patient}.Probe(t.Context(), Address{URL: "http://" + ln.Addr().String()})
		must.OK(t, startup.Close())
		wantFinding(t, got, c.presence, cause)
		if got.Info.GetClusterId() != c.cluster {
			t.Errorf("%s: the peer info is %v", cause, got.Info)
		}
	}
}

// failingDNS knows only the name unknown.test, which does not exist.
type failingDNS struct{ dial.Resolver }

func (failingDNS) LookupIPAddr(_ context.Context, host string) ([]net.IPAddr, error) {
	unknown := host == "unknown.test"
	return nil, &net.DNSError{Name: host, IsNotFound: unknown, IsTimeout: !unknown}
}

func TestProbeWithoutConnection(t *testing.T) {
	defer func(old *dial.Names) { dial.System = old }(dial.System)
	dial.System = &dial.Names{Resolver: failingDNS{}}
	// No question may follow, so there is no network.
	p := Prober{Dial: Dial, Limit: patient}
	for _, url := range []string{"http://unknown.test:1", "http://in-process:0", "unix://" + t.TempDir() + "/none", ":"} {
		wantFinding(t, p.Probe(t.Context(), Address{URL: url}), Down, NoListener)
	}
	wantFinding(t, p.Probe(t.Context(), Address{URL: "http://silent.test:1"}), Unclear, SilentDNS)
	wantFinding(t, p.Probe(t.Context(), Address{URL: "http://silent.test:1", Dial: "unknown.test:1"}), Down, NoListener)
}

// Only a connection tells a process that hangs from none.
func TestProbeOfAProcessThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Prober{Network: hanging{}, Limit: time.Second}
		wantFinding(t, p.Probe(t.Context(), Address{}), Down, NoListener)
		p.Dial = func(context.Context, Address) error { return nil }
		wantFinding(t, p.Probe(t.Context(), Address{}), Unclear, NoAnswer)
	})
}

// Package probecases has the answers of the procedures for each situation.
func TestExceptionsComeFirst(t *testing.T) {
	for cause, want := range map[Cause]Verdict{NoAnswer: Wait, RefusesTLS: Doubt} {
		if got := ForRestore.Judge(Finding{Presence: Unclear, Cause: cause}); got != want {
			t.Errorf("%s: got %s, want %s", cause, got, want)
		}
	}
}

// hanging is a network in which no question gets an answer.
type hanging struct{ Network }

func (hanging) Info(ctx context.Context, _ Address, _ *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (hanging) Found(ctx context.Context, _ Address, _ *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
