package testenv

// This file provides the seeds of random tests. CI and make test use the same seeds in every
// run, and other runs use new ones.

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// SeedEnv is the environment variable that sets the seed of all random tests.
const SeedEnv = "COORDD_TEST_SEED"

// SeedOr returns given, the value of the test's own flag, if it is not 0. Otherwise it returns the
// value of [SeedEnv], or a random seed if that variable is not set. It logs the seed.
func SeedOr(t testing.TB, given uint64) uint64 {
	t.Helper()
	if text := os.Getenv(SeedEnv); text != "" && given == 0 {
		var err error
		if given, err = strconv.ParseUint(text, 0, 64); err != nil {
			t.Fatalf("%s: %v", SeedEnv, err)
		}
	}
	if given == 0 {
		given = rand.Uint64()
	}
	t.Logf("seed %d (%s=%d repeats it)", given, SeedEnv, given)
	return given
}
