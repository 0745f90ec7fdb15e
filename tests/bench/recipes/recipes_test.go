package main

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// count measures a row in virtual time.
func count(t *testing.T, r row, size int) (c cost) {
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t)
		testnode.AwaitLeaseLevel(t, n.Client())
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		trial := &trial{
			admin: n.Client(),
			dial: func() (grpc.ClientConnInterface, func() error, error) {
				return n.Conn(), func() error { return nil }, nil
			},
			cpu:     func() time.Duration { return 0 },
			connect: connectCoordd,
		}
		repeats := 10
		if r.perParty {
			repeats = 2
		}
		c = must.Get(trial.measure(ctx, r, size, repeats))(t)
		time.Sleep(time.Second) // the member removes the keys of the calls that have ended
	})
	return c
}

// Beside ten times as many others, an operation needs at most twice the log entries and calls.
func TestEntriesAndCalls(t *testing.T) {
	const size = 10
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			usual, large := count(t, r, size), count(t, r, 10*size)
			t.Logf("entries %.1f and %.1f, calls %.1f and %.1f", usual.entries, large.entries, usual.calls, large.calls)
			if usual.calls == 0 || large.entries > 2*usual.entries || large.calls > 2*usual.calls && !r.callsGrow {
				t.Error("the cost grows with the number of others, or nothing was counted")
			}
		})
	}
}

func TestTable(t *testing.T) {
	testenv.SkipLong(t)
	if runtime.GOOS != "linux" {
		t.Skip("the benchmark reads CPU times from /proc")
	}
	var out strings.Builder
	must.OK(t, run(t.Context(), &out, options{rounds: 1, only: "^.Mutex.: failed try", etcd: true}))
	if want := "| `Mutex`: failed try, N waiters | 100 | "; !strings.Contains(out.String(), want) {
		t.Errorf("the table lacks %q:\n%s", want, &out)
	}
}
