package coorddtest_test

import (
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/testenv"
)

// idleHour is the variable of the environment with which TestRest lasts an hour.
const idleHour = "COORDD_TEST_IDLE_HOUR"

// The loops that rest wake up for a new lease.
func TestRest(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coorddtest.Start(t, 3).Node(0).Client()
		if time.Sleep(time.Minute); os.Getenv(idleHour) != "" {
			time.Sleep(59 * time.Minute)
		}
		put(t, c, "k", client.WithTTL(5*time.Second))
		if time.Sleep(5*time.Second + 50*time.Millisecond); exists(t, c, "k") {
			t.Error("the key has outlived its TTL")
		}
	})
}

// BenchmarkIdleHour measures a virtual hour of three members. Only tests have virtual time, so it runs one.
func BenchmarkIdleHour(b *testing.B) {
	var used time.Duration
	for b.Loop() {
		test := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^TestRest$")
		test.Env = append(os.Environ(), idleHour+"=1")
		if out, err := test.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		used += test.ProcessState.UserTime() + test.ProcessState.SystemTime()
	}
	b.ReportMetric(used.Seconds()/float64(b.N), "cpu-s/op")
}
