package testbed

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// maxLag is the longest delay of a batch. It is far below the timeouts of members.
const maxLag = 4 * time.Millisecond

// Lag returns a function for BeforeApply in the configurations of members, which may share it. Every
// second call, on average, sleeps for a random time. So a test soon fails if it writes through one member
// and reads the state of another one without waiting. Lag logs the seed of the delays.
//
// In real time, Lag returns nil, because the delays would slow down the test.
func Lag(t testing.TB) func() {
	t.Helper()
	if !Virtual() {
		return nil
	}
	var mu sync.Mutex // guards random
	random := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	return func() {
		mu.Lock()
		delay := time.Duration(random.Int64N(int64(2*maxLag))) - maxLag
		mu.Unlock()
		time.Sleep(delay) // returns at once if delay is negative
	}
}
