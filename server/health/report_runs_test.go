package health

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "runs")
		run := func(want uint32, length time.Duration, orderly bool) {
			t.Helper()
			r := BeginRun(path, zap.NewNop())
			if got := r.Crashes(); got != want {
				t.Fatalf("got %d crashes, want %d", got, want)
			}
			if time.Sleep(length); length >= quietTime && r.Crashes() != 0 {
				t.Fatalf("crashes are reported after %v", length)
			}
			r.End(orderly)
		}
		run(0, time.Second, true)
		run(0, time.Second, false)
		run(1, 2*quietTime, false)
		run(2, time.Second, false)
		run(3, 2*stableTime, false)
		run(1, time.Second, true)
		run(0, time.Second, false)
		if err := os.WriteFile(path, []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		run(0, time.Second, false)
		run(1, time.Second, false)
		path = t.TempDir() // can be neither read nor written
		run(0, time.Second, false)
		run(0, time.Second, true)
	})
}
