package local

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

func TestOutputDoesNotWaitForItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		write, flush := queueOutput(w)
		var want strings.Builder
		for i := range 2 * queuedTexts {
			write(fmt.Sprintln(i))
			if synctest.Wait(); i <= queuedTexts { // One text has left the queue.
				fmt.Fprintln(&want, i)
			}
		}
		want.WriteString(droppedNotice(queuedTexts - 1))
		flush()
		time.AfterFunc(time.Second, func() { _ = w.Close() })
		if got := string(must.Get(io.ReadAll(r))(t)); got != want.String() {
			t.Errorf("got %d lines, want the first %d in order, and a notice", strings.Count(got, "\n"), queuedTexts+1)
		}
	})
}

// Each gap in the output has its own notice, which counts lines and not texts.
func TestOutputCountsDroppedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		write, flush := queueOutput(w)
		write("first\n")
		synctest.Wait() // The first text has left the queue, and waits for the reader.
		for range queuedTexts {
			write("queued\n")
		}
		write("lost\n")
		write("lost\nlost\n")

		must.Get(io.ReadFull(r, make([]byte, len("first\n"))))(t)
		synctest.Wait() // The queue has room for one text.
		write("between\n")
		write("lost\n")

		flush()
		time.AfterFunc(time.Second, func() { _ = w.Close() })
		got, whole := strings.CutPrefix(string(must.Get(io.ReadAll(r))(t)), strings.Repeat("queued\n", queuedTexts))
		want := "Dropped 3 lines here, because the output was not read in time.\nbetween\n" +
			"Dropped 1 line here, because the output was not read in time.\n"
		if !whole || got != want {
			t.Errorf("got %q, want %q after all queued lines", got, want)
		}
	})
}

func TestStartsOnOnePortTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
		defer first.Close() // error ignored: never written
		begin := time.Now()
		takeTurn(first.LocalAddr().String())()
		if waited := time.Since(begin); waited != lockLimit {
			t.Errorf("has waited for %v while the port was taken, want %v", waited, lockLimit)
		}
		begin = time.Now()
		if takeTurn("127.0.0.1:0")(); time.Since(begin) != 0 {
			t.Error("has waited for a free port")
		}
	})
}
