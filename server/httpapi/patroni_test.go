package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server/gateway"
)

const oldPatroni = "Patroni/3.0.2 Python/3.11.2 Linux"

// failing is a connection whose calls fail with err. A stream first returns a number of empty results.
type failing struct {
	grpc.ClientStream
	err     error
	results int
}

func (f failing) Invoke(context.Context, string, any, any, ...grpc.CallOption) error { return f.err }

func (f failing) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return &f, nil
}

func (f *failing) SendMsg(any) error { return nil }
func (f *failing) CloseSend() error  { return nil }

func (f *failing) RecvMsg(any) error {
	if f.results--; f.results >= 0 {
		return nil
	}
	return f.err
}

// failingAPI returns the handler of a member with an alarm, whose API is conn.
func failingAPI(t *testing.T, conn failing, alarm rpcpb.AlarmType) http.Handler {
	t.Helper()
	g, err := gateway.New(gateway.Config{Conn: conn, MaxRequestBytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return server(t, &condition{alarm: alarm}, func(c *Config) { c.Gateway = g }).Handler()
}

// received is a response as a client has got it.
type received struct {
	status int
	body   string
	broken bool
}

// post sends a request over a real connection.
func post(t *testing.T, s *httptest.Server, path, userAgent string) received {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL+path, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("User-Agent", userAgent)
	resp, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	return received{resp.StatusCode, string(text), err != nil}
}

func TestPatroniMoves(t *testing.T) {
	for _, c := range []struct {
		err   error
		alarm rpcpb.AlarmType
		moves bool
	}{
		{err: errs.Refusal("a disk hangs"), moves: true},
		{err: errs.ErrStopped, moves: true},
		{err: errs.ErrDiverged, moves: true},
		{err: errs.ErrNoLeader, moves: true},
		{err: errs.ErrTimeout, moves: true},
		{err: errs.ErrCanceled, moves: true},
		{err: errs.ErrTooManyRequests, moves: true},
		{err: errs.ErrNotSupportedForLearner, moves: true},
		{err: status.Error(codes.DataLoss, "coordd: the data file is damaged"), moves: true},
		{err: errs.ErrNoSpace, moves: true},
		{err: errs.ErrNoSpace, alarm: rpcpb.AlarmType_NOSPACE},
		{err: errs.ErrCorrupt, alarm: rpcpb.AlarmType_CORRUPT},
		{err: errs.ErrPrefixQuota},
		{err: errs.ErrLeaseNotFound},
		{err: errs.ErrPermissionDenied},
	} {
		s := httptest.NewServer(failingAPI(t, failing{err: grpcerr.ToStatus(c.err)}, c.alarm))
		for _, path := range []string{"/v3/kv/txn", "/v3beta/lease/keepalive"} {
			want := post(t, s, path, "curl/8.5.0")
			if want.broken || want.status < 400 || !strings.Contains(want.body, status.Convert(c.err).Message()) {
				t.Errorf("%v at %s: curl has got %+v", c.err, path, want)
			}
			if want.broken = c.moves; post(t, s, path, oldPatroni) != want {
				t.Errorf("%v at %s: Patroni has got %+v, want %+v", c.err, path, post(t, s, path, oldPatroni), want)
			}
		}
		s.Close()
	}
}

func TestPatroniAtWaitingMember(t *testing.T) {
	w, err := NewWaiting(Config{Gatherer: prometheus.NewRegistry()}, func() string { return "it waits" })
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewTLSServer(w.Handler())
	defer s.Close()
	for userAgent, broken := range map[string]bool{
		oldPatroni: true, "Patroni/2.1.7": true, "Patroni/3.10.12": true, "Patroni/4.0.5 Python/3.13.5 Linux": true,
		"Patroni/4.0.6 Python/3.13.5 Linux": false, "Patroni/4.0.10": false, "Patroni/4.1.0": false, "Patroni/10.0": false,
		"Patroni/": false, "Patroni/x": false, "python-requests/2.28.1": false, "": false,
	} {
		if got := post(t, s, "/v3/lease/keepalive", userAgent); got.status != 503 || !strings.Contains(got.body, "it waits") || got.broken != broken {
			t.Errorf("%q has got %+v", userAgent, got)
		}
	}
}

func TestPatroniRenewal(t *testing.T) {
	for _, e := range []*errs.Error{errs.ErrInvalidAuthToken, errs.ErrUserEmpty} {
		s := httptest.NewServer(failingAPI(t, failing{err: grpcerr.ToStatus(e)}, 0))
		text := fmt.Sprint("coordd: log in, and renew the lease again: ", e)
		want := received{status: 503, body: fmt.Sprintf(`{"error":%q,"code":14,"message":%[1]q}`, text)}
		if got := post(t, s, "/v3/lease/keepalive", oldPatroni); got != want {
			t.Errorf("a renewal has got %+v, want %+v", got, want)
		}
		// Patroni logs in only if a read gets the original error.
		if got, want := post(t, s, "/v3/kv/range", oldPatroni), post(t, s, "/v3/kv/range", "curl"); got != want {
			t.Errorf("a read has got %+v, want %+v", got, want)
		}
		s.Close()
	}
	s := httptest.NewServer(failingAPI(t, failing{err: grpcerr.ToStatus(errs.ErrStopped), results: 1}, 0))
	defer s.Close()
	if got := post(t, s, "/v3/lease/keepalive", oldPatroni); got != (received{status: 200, body: `{"result":{}}` + "\n"}) {
		t.Errorf("a renewal that has succeeded before the stop has got %+v", got)
	}
}
