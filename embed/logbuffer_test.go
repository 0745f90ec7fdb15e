package embed

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
)

// gate is an output that blocks until open is closed. While err is set, it returns that error.
type gate struct {
	open chan struct{}
	mu   sync.Mutex
	buf  bytes.Buffer
	err  error
}

func newGate(open bool) *gate {
	g := &gate{open: make(chan struct{})}
	if open {
		close(g.open)
	}
	return g
}

func (g *gate) Write(p []byte) (int, error) {
	<-g.open
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return 0, g.err
	}
	return g.buf.Write(p)
}

func (g *gate) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.err = err
}

// An output that blocks must delay neither logging nor the end of the process. The other outputs
// must receive every line.
func TestLogOutputBlocked(t *testing.T) {
	o := NewConfig().Log
	o.Outputs = []string{"stdout", "stderr"}
	synctest.Test(t, func(t *testing.T) {
		stdout, stderr := newGate(true), newGate(false)
		lg, closeLog, err := NewLogger(o, stdout, stderr)
		if err != nil {
			t.Fatal(err)
		}
		const count = 3000
		long := strings.Repeat("x", logBufferSize/1000)
		for i := range count {
			lg.Info(strings.Repeat("m", i%100+1), zap.Int("i", i), zap.String("long", long)) // messages differ because of the sampler
			synctest.Wait()
		}
		if n := strings.Count(stdout.buf.String(), long); n != count {
			t.Errorf("the other output has %d lines, want %d", n, count)
		}
		if err := closeLog(); !errors.Is(err, errLogStuck) {
			t.Errorf("closing a blocked log: %v", err)
		}
		close(stderr.open)
		synctest.Wait()
		got := stderr.buf.String()
		written := strings.Count(got, long)
		if written < 700 || written > 1001 {
			t.Errorf("%d lines were buffered", written)
		}
		if want := fmt.Sprintf(`"lines":%d}`, count-written); !strings.Contains(got, want) {
			t.Errorf("no %s in the log, which ends with %s", want, got[max(0, len(got)-300):])
		}
	})
}

// If an output returns errors, the number of dropped lines must be written before the next line
// that it accepts.
func TestLogOutputFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stderr := newGate(true)
		stderr.fail(errors.New("disk full"))
		lg, closeLog, err := NewLogger(NewConfig().Log, nil, stderr)
		if err != nil {
			t.Fatal(err)
		}
		lg.Info("first")
		synctest.Wait()
		lg.Info("second")
		synctest.Wait()
		stderr.fail(nil)
		lg.Info("third")
		wantNoError(t, closeLog(), "close")
		lines := strings.Split(strings.TrimSpace(stderr.buf.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], `"lines":2`) || !strings.Contains(lines[1], "third") {
			t.Errorf("%q", lines)
		}
	})
}

// A warning can name many keys or users. Its length must cost neither itself nor the lines around it.
func TestLogKeepsLongLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stderr := newGate(false)
		lg, closeLog, err := NewLogger(NewConfig().Log, nil, stderr)
		if err != nil {
			t.Fatal(err)
		}
		lg.Info("blocks the output")
		synctest.Wait()
		long := strings.Repeat("x", 2*logBufferSize)
		lg.Info("before")
		lg.Warn(long)
		lg.Info("after")
		lg.Warn(long + " again")
		close(stderr.open)
		wantNoError(t, closeLog(), "close")
		got := strings.ReplaceAll(stderr.buf.String(), long, "LONG")
		for _, want := range []string{`"before"`, `"LONG"`, `"after"`, `"lines":1}`} {
			if !strings.Contains(got, want) {
				t.Errorf("no %s in the log:\n%s", want, got)
			}
		}
	})
}
