// Package testseed provides the seeds of random tests. CI and make test use the same seeds in every
// run, and other runs use new ones.
package testseed

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Env is the environment variable that sets the seed of all random tests.
const Env = "COORDD_TEST_SEED"

// Or returns given, the value of the test's own flag, if it is not 0. Otherwise it returns the
// value of [Env], or a random seed if Env is not set. It logs the seed.
func Or(t testing.TB, given uint64) uint64 {
	t.Helper()
	if text := os.Getenv(Env); text != "" && given == 0 {
		var err error
		if given, err = strconv.ParseUint(text, 0, 64); err != nil {
			t.Fatalf("%s: %v", Env, err)
		}
	}
	if given == 0 {
		given = rand.Uint64()
	}
	t.Logf("seed %d (%s=%d repeats it)", given, Env, given)
	return given
}
