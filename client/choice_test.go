package client

import (
	"testing"
	"time"
)

func TestProbationDoublesWithRelapses(t *testing.T) {
	var s standing
	now := time.Unix(0, 0)
	for i, c := range []struct {
		healthyFor time.Duration
		probes     int
	}{{0, 4}, {0, 8}, {time.Minute, 16}, {0, 32}, {0, 32}, {time.Minute + 1, 4}} {
		now = now.Add(c.healthyFor)
		s = s.demoted(now).afterCheck(now, now, 0, true, false)
		s = s.afterCheck(now.Add(-minLateAfter), now, 0, true, false) // a slow probe restarts the count
		probes := 0
		for ; s.aside && probes < 100; probes++ {
			s = s.afterCheck(now, now, 0, true, false)
		}
		if probes != c.probes {
			t.Errorf("probation %d took %d quick probes, want %d", i, probes, c.probes)
		}
	}
}
