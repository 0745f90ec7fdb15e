package archiver

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testseed"
)

// The proven index is never too high, lags by at most two steps, and needs a bounded number of samples.
func TestUptimeProvesAges(t *testing.T) {
	const step, origin = 4, 7
	const retention = samplesPerRetention * step
	rng := rand.New(rand.NewPCG(testseed.Or(t, 0), 1))
	var u uptime
	applied := []uint64{0} // by the uptime
	for now := 1; now < 20*retention; now++ {
		applied = append(applied, applied[now-1]+rng.Uint64N(3))
		u = u.with(1, step, origin, applied[now])
		most, least := applied[max(now-retention, 0)], applied[max(now-retention-2*step, 0)]
		if got := u.aged(origin, time.Duration(retention)); got > most || got < least {
			t.Fatalf("at %d: got the index %d, want %d to %d", now, got, least, most)
		}
	}
	if len(u.Samples) != maxSamples || u.Check() != nil || u.aged(origin+1, 0) != 0 {
		t.Errorf("got %d samples (%v), and the index %d for another origin", len(u.Samples), u.Check(), u.aged(origin+1, 0))
	}
}
