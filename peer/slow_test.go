package peer

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/transport"
)

// slowDNS answers 127.0.0.1 for the names in slowDomain, but only after dialTimeout. TestMain installs it.
type slowDNS struct{ *net.Resolver }

const slowDomain = ".slow.test"

func (r slowDNS) LookupIPAddr(ctx context.Context, host string) ([]net.IPAddr, error) {
	if !strings.HasSuffix(host, slowDomain) {
		return r.Resolver.LookupIPAddr(ctx, host)
	}
	return []net.IPAddr{{IP: net.IPv4(127, 0, 0, 1)}}, clock.Sleep(ctx, dialTimeout+time.Second/2)
}

// The caller looks up the name in the URL, and then the member looks up the name in the caller's certificate.
func TestQuestionOutlastsSlowDNSAtBothEnds(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	ca := testcert.New(t)
	files := func(host string) transport.TLSOptions {
		pair := ca.Issue(t.TempDir(), "member", host)
		return transport.TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File}
	}
	host := rand.Text() + slowDomain
	served, err := files(host).Server()
	must.OK(t, err)
	calling, err := files("caller." + host).Client()
	must.OK(t, err)
	ln, err := transport.Listen(t.Context(), "https://127.0.0.1:0", transport.WithTLS(served), transport.WithClientSAN(true))
	must.OK(t, err)
	url := "https://" + strings.Replace(newEndOn(t, 2, ln).addr, "127.0.0.1", host, 1)

	ctx, cancel := dial.WithTimeout(t.Context(), dialTimeout)
	defer cancel()
	_, err = FetchInfo(ctx, url, &peerpb.InfoRequest{}, Dialing{ClientTLS: calling})
	must.OK(t, err)
	if d := dial.System.Slowest("caller." + host); d.Took < dialTimeout {
		t.Errorf("the member has not waited for the name of the caller: %v", d)
	}
}

// delayedPair returns two members. Each dial of the first one takes as long as delay says at its start.
func delayedPair(t *testing.T, delay func() time.Duration) (a, b *end) {
	n := newPipes()
	b = newEndOn(t, 2, n.listen("b"))
	a = newEndOn(t, 1, n.listen("a"), func(c *Config) {
		c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if err := clock.Sleep(ctx, delay()); err != nil {
				return nil, err
			}
			return n.dial(ctx, addr)
		}
	})
	return a, b
}

func TestSlowMemberIsReachedWithTheFirstTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := delayedPair(t, func() time.Duration { return 8 * time.Second })
		a.knows(b)
		time.Sleep(8*time.Second + time.Millisecond)
		if a.tr.ActiveSince(2).IsZero() {
			t.Fatalf("no stream: %v", a.tr.Failure(2))
		}
		_, err := a.tr.Info(t.Context(), 2, &peerpb.InfoRequest{})
		if err != nil {
			_, err = a.tr.Info(t.Context(), 2, &peerpb.InfoRequest{})
		}
		must.OK(t, err)
	})
}

// gRPC can fail a call a moment before the link leaves the state Connecting. Here, a slow dial holds that state.
func TestFailedCallWhileTheLinkIsConnecting(t *testing.T) {
	for name, tc := range map[string]struct {
		code    codes.Code
		sent    bool
		dropped bool
	}{
		"the try has failed":               {code: codes.Unavailable, dropped: true},
		"the call has timed out":           {code: codes.DeadlineExceeded},
		"the call was canceled":            {code: codes.Canceled},
		"an earlier connection has broken": {code: codes.Unavailable, sent: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := delayedPair(t, func() time.Duration { return dialTimeout / 2 })
				a.knows(b)
				r := (*a.tr.remotes.Load())[2]
				_, first, err := r.client()
				must.OK(t, err)
				defer first.users.Done()
				first.Connect()
				synctest.Wait()
				if state := first.GetState(); state != connectivity.Connecting {
					t.Fatalf("the link is in state %v", state)
				}

				r.failed(first, status.Error(tc.code, name), tc.sent)
				_, next, err := r.client()
				must.OK(t, err)
				defer next.users.Done()
				if dropped := next != first; dropped != tc.dropped {
					t.Errorf("dropped = %v, want %v", dropped, tc.dropped)
				}
			})
		})
	}
}

func TestImpatientCallDoesNotFailAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := delayedPair(t, func() time.Duration { return dialTimeout / 2 })
		a.knows(b)
		patient := make(chan error, 1)
		go func() {
			_, err := a.tr.Info(t.Context(), 2, &peerpb.InfoRequest{})
			patient <- err
		}()
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout/4)
		defer cancel()
		if _, err := a.tr.Info(ctx, 2, &peerpb.InfoRequest{}); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("the impatient call returned %v", err)
		}
		must.OK(t, <-patient)
	})
}

func TestLongOutageDoesNotDelayTheReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healed := time.Now().Add(10*time.Minute + 7*time.Second)
		a, b := delayedPair(t, func() time.Duration {
			if time.Now().Before(healed) {
				return time.Hour
			}
			return 0
		})
		a.knows(b)
		time.Sleep(time.Until(healed) + dialTimeout + time.Second/redialRate)
		if a.tr.ActiveSince(2).IsZero() {
			t.Errorf("no stream: %v", a.tr.Failure(2))
		}
	})
}

func TestSlowTriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int64
		a := newEndOn(t, 1, newPipes().listen("a"), func(c *Config) {
			c.Dialer = func(ctx context.Context, _ string) (net.Conn, error) {
				defer running.Add(-1)
				if n := running.Add(1); n > maxSlowTries+1 {
					t.Errorf("%d tries at once", n)
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
		})
		var urls []string
		for i := range 2 * maxSlowTries {
			urls = append(urls, fmt.Sprintf("http://b%d:1", i))
		}
		must.OK(t, a.tr.Update(2, urls))
		time.Sleep(3 * time.Minute)
	})
}
