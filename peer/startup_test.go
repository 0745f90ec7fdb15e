package peer

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errcode"
)

// A long reason still arrives, even if the cut divides a character.
func TestStartupServerCutsItsReason(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, begin := NewStartupServer(nil), strings.Repeat("x", maxReason-1)
	l.Reason = func() string { return begin + strings.Repeat("é", 1<<20) }
	l.Serve(ln)
	defer l.Close()
	_, err = FetchInfo(t.Context(), "http://"+ln.Addr().String(), &peerpb.InfoRequest{}, Dialing{})
	if d := status.Convert(err).Details(); len(d) != 1 || d[0].(*coorddpb.Waiting).Reason != begin+"?" {
		t.Errorf("wrong details in %v", err)
	}
}

// Doctor learns that a member waits with damaged files, even if its WAL is unreadable.
func TestStartupServerPassesOnTheKindOfItsWait(t *testing.T) {
	ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	l := NewStartupServer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
		return nil, errcode.Status(codes.Unavailable, advice.Errorf(advice.WaitsWithDamage, "any words")).Err()
	})
	l.Serve(ln)
	defer l.Close()
	_, err := FetchInfo(t.Context(), "http://"+ln.Addr().String(), &peerpb.InfoRequest{Report: true}, Dialing{})
	if !errcode.Is(err, advice.WaitsWithDamage) {
		t.Errorf("%v has the kind %q", err, errcode.Of(err))
	}
}

// A member without a cluster answers only the question who it is.
func TestStartupServer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + ln.Addr().String()
	l := NewStartupServer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
		return &peerpb.FoundResponse{Member: &peerpb.FoundingMember{Id: 5}}, nil
	})
	l.Serve(ln)
	if r, err := Found(t.Context(), url, &peerpb.FoundRequest{}, Dialing{}); err != nil || r.Member.GetId() != 5 {
		t.Errorf("%v, %v", r, err)
	}
	_, other, _ := strings.Cut(url, "://")
	if _, err := Found(t.Context(), "http://name.invalid:1", &peerpb.FoundRequest{}, Dialing{Address: other}); err != nil {
		t.Errorf("with another address: %v", err)
	}
	if _, err := FetchInfo(t.Context(), url, &peerpb.InfoRequest{}, Dialing{}); err == nil || !strings.Contains(err.Error(), "does not belong to a cluster yet") {
		t.Errorf("Info: %v", err)
	}
	if _, err := Join(t.Context(), url, &peerpb.JoinRequest{}, Dialing{}); err == nil {
		t.Error("a member without a cluster admits others")
	}
	page := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, url+streamPath, nil))(t)
	page.Header.Set(keyURLs, "http://page.example:2380")
	resp, err := http.DefaultClient.Do(page)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), "does not belong to a cluster yet") {
		t.Errorf("stream: %s %s", resp.Status, text)
	}
	if urls, _ := l.LastCaller(); urls != nil {
		t.Errorf("a request that a web page can send counts as a call of the member at %v", urls)
	}
	http.DefaultClient.CloseIdleConnections()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// Doctor still gets the reason of a member whose disk hangs while it reads its WAL.
func TestStartupServerWithHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := startupHandler{found: func(ctx context.Context, _ *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if got := refusalOfFound(ctx, hangs, &peerpb.InfoRequest{Report: true}); got == nil || ctx.Err() != nil {
			t.Errorf("got %v, and the caller has %v", got, ctx.Err())
		}
	})
}
