package ask

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/transport"
)

// after answers with d after that time.
func after(ctx context.Context, d time.Duration) (time.Duration, error) {
	select {
	case <-time.After(d):
		return d, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func TestAll(t *testing.T) {
	type answer = Answer[time.Duration, time.Duration]
	const s = time.Second
	for name, c := range map[string]struct {
		limit, caller, takes time.Duration
		want                 []answer
	}{
		"nobody":              {9 * s, time.Hour, 0, nil},
		"all answer":          {9 * s, time.Hour, 3 * s, []answer{{3 * s, 3 * s, nil}, {s, s, nil}, {2 * s, 2 * s, nil}}},
		"one is silent":       {9 * s, time.Hour, 9 * s, []answer{{time.Minute, 0, context.DeadlineExceeded}, {s, s, nil}}},
		"the caller gives up": {9 * s, 2 * s, 2 * s, []answer{{3 * s, 0, context.DeadlineExceeded}, {s, s, nil}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.caller)
				defer cancel()
				var to []time.Duration
				for _, a := range c.want {
					to = append(to, a.To)
				}
				begin := time.Now()
				if got := All(ctx, c.limit, to, after); !slices.Equal(got, c.want) || time.Since(begin) != c.takes {
					t.Errorf("got %v after %v, want %v after %v", got, time.Since(begin), c.want, c.takes)
				}
			})
		})
	}
}

// A port connects to Address.Dial, and still asks after it has stopped answering.
func TestPort(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	relay := transport.NewRelay(ln)
	defer relay.Close()
	found := func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
		return &peerpb.FoundResponse{ClusterId: 7}, nil
	}
	defer (&Port{Listeners: []*transport.Relay{relay}}).Answer(found)()

	var p Port
	check := func() {
		t.Helper()
		r, err := p.Found(t.Context(), Address{URL: "http://name.invalid:1", Dial: ln.Addr().String()}, &peerpb.FoundRequest{})
		if r.GetClusterId() != 7 {
			t.Fatalf("got %v, %v", r, err)
		}
	}
	stop := p.Answer(found)
	check()
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	check()
}

// slowDNS answers after 5 s.
type slowDNS struct{ dial.Resolver }

func (slowDNS) LookupIPAddr(ctx context.Context, _ string) ([]net.IPAddr, error) {
	_, err := after(ctx, 5*time.Second)
	return []net.IPAddr{{IP: net.IPv6loopback}}, err
}

// Slow DNS does not make a member look silent, and gives no other member more time.
func TestAllDoesNotCountDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := &dial.Names{Resolver: slowDNS{}}
		delays := map[string]time.Duration{"name": time.Second, "::1": 3 * time.Second}
		got := All(t.Context(), 2*time.Second, []string{"name", "::1"}, func(ctx context.Context, host string) (time.Duration, error) {
			if _, err := names.LookupHost(ctx, host); err != nil {
				return 0, err
			}
			return after(ctx, delays[host])
		})
		if got[0].Err != nil || !errors.Is(got[1].Err, context.DeadlineExceeded) {
			t.Errorf("the answers are %v", got)
		}
	})
}
