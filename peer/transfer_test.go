package peer

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/pace"
)

// A data file is sent at the configured rate, and yields to the WAL. Sending ends with the leadership.
func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leads := true
		p := NewTransferPacer(new(pace.Pacer), 1<<20, func() bool { return leads })
		send := func(ctx context.Context) (time.Duration, int, error) {
			begin := time.Now()
			var got bytes.Buffer
			n, err := p.File(ctx, bytes.NewReader(make([]byte, 11<<20))).WriteTo(&got)
			if int(n) != got.Len() {
				t.Errorf("%d bytes reported, %d written", n, got.Len())
			}
			return time.Since(begin), got.Len(), err
		}
		const want = 11*time.Second - time.Second/piecesPerSecond // the first piece does not wait
		if took, n, err := send(t.Context()); err != nil || n != 11<<20 || took != want {
			t.Errorf("sent %d bytes in %v: %v", n, took, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		if _, n, err := send(ctx); err == nil || n > 3<<20 {
			t.Errorf("sent %d bytes for a caller that had gone: %v", n, err)
		}
		p.Limit = nil
		if took, n, err := send(t.Context()); err != nil || n != 11<<20 || took != 0 {
			t.Errorf("without a limit: sent %d bytes in %v: %v", n, took, err)
		}
		begin := time.Now()
		_, err := p.File(t.Context(), bytes.NewReader(make([]byte, 11<<20))).WriteTo(delaysWAL{p.Disk})
		if took := time.Since(begin); err != nil || took != (11+10)*10*time.Millisecond {
			t.Errorf("beside slow flushes: sent in %v: %v", took, err)
		}
		leads = false
		if _, n, err := send(t.Context()); !errors.Is(err, errs.ErrLeaderChanged) || n != 0 {
			t.Errorf("not the leader: sent %d bytes: %v", n, err)
		}
	})
}

// delaysWAL is a writer that takes 10 ms, and delays a flush of the WAL by more than that.
type delaysWAL struct{ disk *pace.Pacer }

func (d delaysWAL) Write(p []byte) (int, error) {
	<-time.After(10 * time.Millisecond)
	d.disk.Flushed(20 * time.Millisecond)
	return len(p), nil
}
