package lock

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

// slowLeases has one lease, which never expires. Its leader answers late, or not at all.
type slowLeases struct {
	Leases
	ttl   int64
	delay func() time.Duration // of the next answer
	asked atomic.Int64         // number of renewals that have started
}

func (l *slowLeases) LeaseGrant(context.Context, *rpcpb.LeaseGrantRequest) (*rpcpb.LeaseGrantResponse, error) {
	return &rpcpb.LeaseGrantResponse{ID: 1, TTL: l.ttl}, nil
}

func (l *slowLeases) LeaseGeneration(int64) uint64 { return 0 }

func (l *slowLeases) LeaseRenew(ctx context.Context, _ int64) (int64, error) {
	l.asked.Add(1)
	select {
	case <-time.After(l.delay()):
		return l.ttl, nil
	case <-ctx.Done():
		return 0, errs.ErrTimeout
	}
}

// A session is renewed as long as its client responds, however long the cluster has no leader. A client
// that does not respond loses its session.
func TestSessionLivesWithItsClient(t *testing.T) {
	const ttl = 3 * time.Second
	rapid.Check(t, func(rt *rapid.T) {
		// The durations are used in turn.
		durations := func(what string, longest time.Duration) func() time.Duration {
			ds := rapid.SliceOfN(rapid.Int64Range(1, int64(longest)), 1, 10).Draw(rt, what)
			var i atomic.Int64
			return func() time.Duration { return time.Duration(ds[int(i.Add(1))%len(ds)]) }
		}
		leases := &slowLeases{ttl: int64(ttl / time.Second), delay: durations("leader", 3*ttl)}
		roundTrip := durations("client", ttl-1)
		var failure string
		synctest.Test(t, func(t *testing.T) { failure = sessionAndClient(t, leases, roundTrip) })
		if failure != "" {
			rt.Fatal(failure)
		}
	})
}

// sessionAndClient creates a session whose client responds to each ping after a round trip, and freezes
// later. It returns what is wrong, or nothing.
func sessionAndClient(t *testing.T, leases *slowLeases, roundTrip func() time.Duration) string {
	s := New(Options{Leases: leases})
	defer s.Close()
	var frozen atomic.Bool
	n, err := s.createSession(t.Context(), byMember, leases.ttl, Connection{Alive: t.Context(), Ping: func() <-chan struct{} {
		response := make(chan struct{})
		time.AfterFunc(roundTrip(), func() {
			if !frozen.Load() {
				close(response)
			}
		})
		return response
	}})
	if err != nil {
		return err.Error()
	}
	select {
	case <-n.done:
		return "a client that responds has lost its session"
	case <-time.After(20 * n.ttl):
	}
	synctest.Wait()
	frozen.Store(true)
	asked := leases.asked.Load()
	if asked < 5 {
		return fmt.Sprintf("%d renewals in 20 times to live", asked)
	}
	select {
	case <-n.done:
	case <-time.After(3 * n.ttl): // a renewal, the pause after it, and the time for the response
		return "a frozen client has kept its session"
	}
	if now := leases.asked.Load(); now != asked {
		return fmt.Sprintf("%d renewals for a frozen client", now-asked)
	}
	return ""
}
