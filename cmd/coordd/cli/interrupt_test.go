package cli

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

func TestBlockedWriteEndsOnlyAfterInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		r, pipe := io.Pipe()
		w := InterruptibleWriter(ctx, pipe)
		begin := time.Now()
		text := []byte("first")
		for range 2 {
			if _, err := w.Write(text); !errors.Is(err, ErrInterrupted) || time.Since(begin) != time.Hour+writeTime {
				t.Errorf("%v after %v", err, time.Since(begin))
			}
			copy(text, "later")
		}
		must.Get(r.Read(text))(t)
		if string(text) != "first" {
			t.Errorf("a reader that wakes up gets %q", text)
		}
	})
}

func TestInterruptedCommandStillReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var got bytes.Buffer
		want := bytes.Repeat([]byte("report "), pieceBytes)
		w := InterruptibleWriter(ctx, &got)
		if n := must.Get(w.Write(want))(t); n != len(want) || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%d of %d bytes were written, and %d have arrived", n, len(want), got.Len())
		}
		if size := cap(w.(*writer).buffer); size > pieceBytes {
			t.Errorf("the buffer has %d bytes", size)
		}
	})
}

func TestLimit(t *testing.T) {
	for _, postponed := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			overdue := make(chan time.Time, 1)
			ctx = WithInterruptLimit(ctx, func() { overdue <- time.Now() })
			time.Sleep(time.Hour)
			cancel()
			begin := time.Now()
			time.AfterFunc(postponed+time.Millisecond, PostponeInterrupt(context.WithoutCancel(ctx)))
			if got := (<-overdue).Sub(begin); got != postponed+InterruptLimit {
				t.Errorf("postponed for %v, overdue after %v", postponed, got)
			}
		})
	}
}
