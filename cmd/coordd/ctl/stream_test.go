package ctl

import (
	"bytes"
	"context"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
)

// silentConn is a connection to a member that does not respond until it is up.
type silentConn struct{ up atomic.Bool }

func (c *silentConn) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	if c.up.Load() {
		return nil
	}
	<-ctx.Done()
	return status.FromContextError(ctx.Err()).Err()
}

func (c *silentConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, status.Error(codes.Unimplemented, "no streams")
}

// A command that waits for ever says once that no member responds, and once that one does again.
func TestStreamReportsLostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := new(silentConn)
		c, err := client.NewFromConn(conn)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var out bytes.Buffer
		done := make(chan struct{})
		go func() {
			defer close(done)
			(&connection{commandTimeout: 5 * time.Second}).reportConnection(ctx, c, &cli.Printer{ErrOut: &out})
		}()
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if got := out.String(); strings.Count(got, "no member responds, trying again") != 1 || strings.Contains(got, "again\n") {
			t.Errorf("while no member responds: %s", got)
		}
		conn.up.Store(true)
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if got := out.String(); strings.Count(got, "a member responds again\n") != 1 {
			t.Errorf("after a member responds: %s", got)
		}
		cancel()
		<-done
	})
}

func TestWatchWarnsOfABalancerWithoutGRPC(t *testing.T) {
	inLab(t, func(l *lab) {
		for _, x := range []struct {
			address string
			// ranges is the status with which reads of keys are answered.
			ranges int
			warns  bool
		}{{"balancer:2379", http.StatusNotFound, true}, {"gateway:2379", http.StatusForbidden, false}} {
			server := &http.Server{Protocols: new(http.Protocols)}
			server.Protocols.SetUnencryptedHTTP2(true)
			server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch path.Base(r.URL.Path) {
				case "Range":
					w.WriteHeader(x.ranges)
				case "Watch":
					l.wait(20 * time.Second)
					fallthrough
				default:
					w.WriteHeader(http.StatusNotFound)
				}
			})
			go server.Serve(must.Get(l.network.Listen(x.address))(l.t))
			out, _ := l.run("watch key --endpoints " + x.address)
			if strings.HasPrefix(out, "Warning: the endpoint answers gRPC calls with the HTTP status 404") != x.warns {
				l.t.Errorf("%s: %s", x.address, out)
			}
			must.OK(l.t, server.Close())
		}
	})
}
