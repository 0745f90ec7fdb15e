package embed

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// OnState gets a change within a heartbeat, and the same state again once a second.
func TestOnState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, begin := memberConfig(t, NewNetwork(), t.TempDir(), 0), time.Now()
		cfg.ElectionTimeout = 700 * time.Millisecond
		waiting := make(chan time.Duration, 100)
		cfg.OnState = func(s State) {
			if strings.Contains(s.Reason, "it waits for more members") {
				waiting <- time.Since(begin)
			}
		}
		start(t, cfg)
		if at, change := <-waiting, 2*cfg.ElectionTimeout; at < change || at > change+cfg.Heartbeat {
			t.Errorf("the change after %v was reported after %v", change, at)
		}
		for _, want := range []time.Duration{2 * time.Second, 3 * time.Second} {
			if at := <-waiting; at != want {
				t.Errorf("the state was repeated after %v, want %v", at, want)
			}
		}
	})
}

// A member that becomes quarantined ends the waits of its program and of its clients.
func TestQuarantineEndsWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, dirs := NewNetwork(), []string{t.TempDir(), t.TempDir()}
		first, second := start(t, memberConfig(t, network, dirs[0], 0)), start(t, memberConfig(t, network, dirs[1], 1))
		ready(t, first)
		ready(t, second)
		wantNoError(t, errors.Join(first.Close(), second.Close()), "close")

		forced := memberConfig(t, network, dirs[0], 0)
		forced.ForceNewCluster = true
		ready(t, start(t, forced))
		n := start(t, memberConfig(t, network, dirs[1], 1))
		if err := n.WaitReady(testContext(t)); !errors.Is(err, ErrAside) {
			t.Fatalf("got %v, want %v", err, ErrAside)
		}
		synctest.Wait()
		select {
		case <-n.front.started:
		default:
			t.Error("clients still wait for the start")
		}
	})
}
