package backup

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// The proven index is never too high, lags by at most two steps, and needs a bounded number of samples.
func TestUptimeProvesAges(t *testing.T) {
	const step, origin = 4, 7
	const retention = samplesPerRetention * step
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 1))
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

// idleMember has applied one entry.
type idleMember struct{ ArchiveMember }

func (idleMember) Origins() (own, parent uint64) { return 7, 0 }
func (idleMember) AppliedIndex() uint64          { return 1 }

// A kill leaves the file as it is, so that must always have about half of the run.
func TestUptimeSurvivesEarlyKills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "uptime")
		a := &Archiver{ArchiveOptions: ArchiveOptions{Member: idleMember{}, UptimeFile: file, Policy: ArchivePolicy{Retention: 7 * day}, Logger: zap.NewNop()}}
		ctx, stop := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer stop()
		go a.countUptime(ctx)
		for run := time.Minute; run < 5*time.Hour; run += time.Minute {
			time.Sleep(time.Minute)
			synctest.Wait()
			if u, _, err := vfs.ReadState[uptime](vfs.OS(), file); err != nil || u.Total < max(run/2, run-time.Hour) {
				t.Fatalf("after %v, the file has %v (%v)", run, u.Total, err)
			}
		}
	})
}
