package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// takes checks the duration of f in virtual time.
func takes(t *testing.T, want time.Duration, f func()) {
	t.Helper()
	begin := time.Now()
	f()
	if took := time.Since(begin); took != want {
		t.Errorf("it took %v, want %v", took, want)
	}
}

// nameServer answers its n-th question with 10.0.0.n, after a delay.
type nameServer struct {
	Resolver
	delay, asked atomic.Int64
}

func (s *nameServer) LookupIPAddr(ctx context.Context, _ string) ([]net.IPAddr, error) {
	ip := net.IPv4(10, 0, 0, byte(s.asked.Add(1)))
	return []net.IPAddr{{IP: ip}}, sleep(ctx, time.Duration(s.delay.Load()))
}

// withSlowDNS runs a test in virtual time, in which each look-up takes 5 s.
func withSlowDNS(t *testing.T, test func(*testing.T, *nameServer)) {
	defer func(old *Names) { System = old }(System)
	s := new(nameServer)
	s.delay.Store(int64(5 * time.Second))
	System = &Names{Resolver: s}
	synctest.Test(t, func(t *testing.T) {
		test(t, s)
		time.Sleep(2 * Longest) // until all look-ups have ended
	})
}

func wantAddress(ctx context.Context, t *testing.T, ip string, after time.Duration) {
	t.Helper()
	takes(t, after, func() {
		t.Helper()
		if got, err := LookupHost(ctx, "a"); err != nil || got[0] != ip {
			t.Errorf("got %v, %v; want %s", got, err, ip)
		}
	})
}

func TestOnlyTheFirstCallerWaitsForDNS(t *testing.T) {
	withSlowDNS(t, func(t *testing.T, s *nameServer) {
		ctx := t.Context()
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if _, err := LookupHost(short, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the deadline: %v", err)
		}
		wantAddress(ctx, t, "10.0.0.1", 2*time.Second)
		wantAddress(ctx, t, "10.0.0.1", freshWait)
		wantAddress(ctx, t, "10.0.0.1", 0)

		// An old answer does not count.
		time.Sleep(5*time.Second + keepAnswer)
		wantAddress(ctx, t, "10.0.0.3", 5*time.Second)

		// With healthy DNS, a new address counts at once.
		s.delay.Store(int64(time.Millisecond))
		wantAddress(ctx, t, "10.0.0.4", time.Millisecond)
	})
}

func TestClocksStopForDNS(t *testing.T) {
	withSlowDNS(t, func(t *testing.T, _ *nameServer) {
		outer, cancel := WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		inner, cancel := WithTimeout(outer, 3*time.Second)
		defer cancel()
		derived, cancel := context.WithCancel(inner)
		defer cancel()
		time.Sleep(time.Second)
		wantAddress(derived, t, "10.0.0.1", 5*time.Second)
		takes(t, time.Second, func() { <-derived.Done() })
		for _, ctx := range []context.Context{outer, inner, derived} {
			if !expired(ctx) || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				t.Errorf("error %v, cause %v", ctx.Err(), context.Cause(ctx))
			}
		}
	})
}

func TestSilentDNSEnds(t *testing.T) {
	withSlowDNS(t, func(t *testing.T, s *nameServer) {
		s.delay.Store(int64(time.Hour))
		for _, want := range []time.Duration{Longest, freshWait} {
			takes(t, want, func() {
				if _, err := LookupHost(t.Context(), "a"); err == nil {
					t.Error("no error")
				}
			})
		}
	})
}

func TestTimeoutForCallsOfAClient(t *testing.T) {
	for endpoint, want := range map[string]time.Duration{"https://a:1": 7, "a": 7, "c:1": 2, "[::1]:1": 2, AnyName: 12} {
		withSlowDNS(t, func(t *testing.T, _ *nameServer) {
			ctx, cancel := WithTimeoutFor(t.Context(), time.Now(), 2*time.Second, endpoint)
			defer cancel()
			go func() {
				for _, name := range []string{"a", "b", "a"} {
					_, _ = LookupHost(t.Context(), name)
				}
			}()
			takes(t, want*time.Second, func() { <-ctx.Done() })
		})
	}
}

func TestMeasureFollowsDNS(t *testing.T) {
	withSlowDNS(t, func(t *testing.T, s *nameServer) {
		for _, want := range []Delay{{"a", freshWait, true}, {"a", 5 * time.Second, false}} {
			if got := System.Measure("http://10.0.0.1:1", "unix://b:1", "http://a:1"); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
			time.Sleep(10 * time.Second)
		}
		s.delay.Store(0)
		if got := System.Measure("a"); got != (Delay{}) || s.asked.Load() != 3 {
			t.Errorf("with healthy DNS: %v after %d questions", got, s.asked.Load())
		}
	})
}

func TestNamesAreBounded(t *testing.T) {
	withSlowDNS(t, func(t *testing.T, s *nameServer) {
		s.delay.Store(0)
		for i := range maxNames + 10 {
			if _, err := LookupHost(t.Context(), fmt.Sprint("n", i)); err != nil {
				t.Fatal(err)
			}
		}
		full := len(System.known)
		time.Sleep(keepAnswer)
		_, _ = LookupHost(t.Context(), "a")
		if full != maxNames || len(System.known) != 1 {
			t.Errorf("%d names, and %d a minute later", full, len(System.known))
		}
	})
}

// counted is a connection that counts as open until Close.
type counted struct {
	net.Conn
	open *atomic.Int64
}

func (c counted) Close() error {
	c.open.Add(-1)
	return nil
}

func dialIn(ctx context.Context, d time.Duration, open *atomic.Int64) (net.Conn, error) {
	if err := sleep(ctx, d); err != nil {
		return nil, err
	}
	open.Add(1)
	return counted{open: open}, nil
}

func TestAttempts(t *testing.T) {
	const s, never = time.Second, time.Hour
	for name, c := range map[string]struct {
		dials       []time.Duration // the last one is repeated
		pause, want time.Duration
	}{
		"slow":                  {[]time.Duration{10 * s}, 0, 10 * s},
		"returns":               {[]time.Duration{never, never, never, 0}, 0, 9 * s},
		"both at once":          {[]time.Duration{4 * s, s}, 0, 4 * s},
		"ready during a pause":  {[]time.Duration{4 * s}, 2 * s, 5 * s},
		"stale after the pause": {[]time.Duration{4 * s, s}, 10 * s, 14 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			var attempts Attempts[net.Conn]
			var open atomic.Int64
			begin := time.Now()
			for i := range 10 {
				ctx, cancel := context.WithTimeout(t.Context(), 3*s)
				_, err := attempts.Try(ctx, func(ctx context.Context) (net.Conn, error) {
					return dialIn(ctx, c.dials[min(i, len(c.dials)-1)], &open)
				})
				cancel()
				if err == nil {
					break
				}
				time.Sleep(c.pause)
			}
			if took := time.Since(begin); took != c.want || open.Load() != 1 {
				t.Errorf("%s: %d connections after %v, want one after %v", name, open.Load(), took, c.want)
			}
		})
	}
}

func TestDialTriesAllAddresses(t *testing.T) {
	if got := alternate([]string{"::1", "::2", "::3", "1.1.1.1"}); !slices.Equal(got, []string{"::1", "1.1.1.1", "::2", "::3"}) {
		t.Errorf("the order is %v", got)
	}
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int64
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			d, err := time.ParseDuration(address)
			if err != nil {
				return nil, errors.New(address)
			}
			return dialIn(ctx, d, &open)
		}
		takes(t, nextAddressAfter, func() { _, _ = dialAny(t.Context(), []string{"1h", "refused", "0s"}, dial) })
		takes(t, time.Second, func() { _, _ = dialAny(t.Context(), []string{"1s", "refused"}, dial) })
		takes(t, time.Second, func() { _, _ = dialAny(t.Context(), []string{"1s", "700ms"}, dial) })
		if _, err := dialAny(t.Context(), []string{"first", "second"}, dial); fmt.Sprint(err) != "first" || open.Load() != 3 {
			t.Errorf("error %v, %d connections", err, open.Load())
		}
	})
}

func TestLimitForHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewConnector(t.Context(), 2*time.Second, func(context.Context) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		})
		connect := func(handshake func(net.Conn)) {
			defer synctest.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			conn, _ := c.Dial(ctx, "a:1")
			handshake(conn)
		}
		silent := func(conn net.Conn) { _, _ = conn.Read(make([]byte, 1)) }
		for _, want := range []time.Duration{2, 6, 18, 30, 30} {
			takes(t, want*time.Second, func() { connect(silent) })
		}
		connect(func(net.Conn) {})
		takes(t, 2*time.Second+grownLimit, func() {
			connect(func(conn net.Conn) {
				c.Alive()
				silent(conn)
			})
		})
	})
}

// The tests of a program share System, whether they run in virtual or in real time.
func TestLookupsOfOtherTestsDoNotCount(t *testing.T) {
	testenv.SkipLong(t)
	s := new(nameServer)
	n := &Names{Resolver: s}
	synctest.Test(t, func(t *testing.T) { _, _ = n.LookupHost(t.Context(), "virtual") })
	s.delay.Store(int64(time.Second))
	running := n.begin("real").running
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		time.Sleep(time.Second)
		if d := n.Waited(begin, AnyName); d != 0 {
			t.Errorf("waited for %v", d)
		}
	})
	<-running.done
}
