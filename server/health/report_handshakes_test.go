package health

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// Member 1 refuses the first try and is silent afterwards. Member 2 refuses only the first one.
func TestHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tries [3]atomic.Int64
		h := NewHandshakes(func() []uint64 { return []uint64{1, 2} }, func(ctx context.Context, id uint64) (bool, error) {
			if tries[id].Add(1) == 1 {
				return true, errors.New("refused")
			} else if id == 1 {
				<-ctx.Done()
			}
			return id == 2, nil
		}, zap.NewNop())
		go h.Run(t.Context())
		time.Sleep(handshakeInterval + time.Millisecond)
		if tries[1].Load() != 1 {
			t.Errorf("%d tries without a report", tries[1].Load())
		}
		if got := h.Failures(true); got[1] != "refused" || len(h.wake) > 0 {
			t.Errorf("a routine report has got %v, or has caused a try", got)
		}
		for range 3 {
			begin := time.Now()
			if got := h.Failures(false); len(got) != 1 || got[1] != "refused" || time.Since(begin) != handshakeWait || tries[1].Load() != 2 {
				t.Errorf("got %v after %v and %d tries", got, time.Since(begin), tries[1].Load())
			}
		}
	})
}

// A member that stops waits for its reports, so these must not wait for a try that never comes.
func TestReportDoesNotWaitForEndedHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHandshakes(func() []uint64 { return nil }, nil, zap.NewNop())
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := h.Run(ctx); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		h.Failures(false)
		if waited := time.Since(begin); waited > 0 {
			t.Errorf("the report has waited for %v", waited)
		}
	})
}
