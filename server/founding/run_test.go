package founding

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/pkg/vfs"
)

// lateContext has a deadline that passes a moment before it ends, as every context has for a gRPC call.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

// A question that fails because the start is given up is not the reason for which the member has waited.
func TestReasonSurvivesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadline := time.Now().Add(5 * time.Second)
		ctx, cancel := context.WithDeadline(t.Context(), deadline.Add(time.Millisecond))
		defer cancel()
		f, err := New(Config{
			PeerURLs: []string{"http://a:2380"}, Join: []string{"b:2380"}, FS: vfs.NewMem(), Dir: "/",
			Ask: func(context.Context, Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
				if time.Now().Before(deadline) {
					return nil, errors.New("connection refused")
				}
				return nil, context.DeadlineExceeded
			},
			Pause: time.Second, Timeout: time.Second, Logger: zap.NewNop(),
		})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Run(lateContext{ctx, deadline})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("got %v", err)
		}
	})
}
