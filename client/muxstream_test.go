package client

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/internal/test/must"
)

// goAwayAtFirstMessage serves a connection like a member that stops before it has begun a stream.
func goAwayAtFirstMessage(conn net.Conn) {
	defer conn.Close()
	_, err := io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
	for framer := http2.NewFramer(conn, conn); err == nil; {
		var frame http2.Frame
		frame, err = framer.ReadFrame()
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if !f.IsAck() {
				err = framer.WriteSettings()
			}
		case *http2.DataFrame:
			err = framer.WriteGoAway(0, http2.ErrCodeNo, nil)
		}
	}
}

func TestRefusedStreamDoesNotWaitForItsEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gone atomic.Bool
		c := must.Get(New([]string{"member:2379"}, WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			if gone.Swap(true) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			near, far := net.Pipe()
			go goAwayAtFirstMessage(far)
			return near, nil
		})))(t)
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Watch(ctx, "k").Next(ctx)
		if failed, ok := errors.AsType[*CallError](err); !ok || status.Code(failed.Last) != codes.Unavailable {
			t.Errorf("the client has not noticed the end of the stream: %v", err)
		}
	})
}
