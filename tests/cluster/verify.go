package cluster

import (
	"cmp"
	"os"
	"testing"
)

// verifyVariable selects the checks that a member makes of its own state; see package verify.
const verifyVariable = "COORDD_VERIFY"

// SelfChecks returns the assignment that belongs into the environment of each member of a test. It
// switches all self-checks on, unless the environment of the test selects another level.
func SelfChecks() string {
	return verifyVariable + "=" + cmp.Or(os.Getenv(verifyVariable), "all")
}

// WithoutSelfChecks switches the expensive self-checks off for the members that a test creates from
// now on. It is for tests whose result these checks would distort, such as measurements. The test must
// not be parallel. Benchmarks need no such call.
func WithoutSelfChecks(t *testing.T) { t.Setenv(verifyVariable, "cheap") }

// selfChecksOf is like SelfChecks, but a benchmark never gets the expensive checks.
func selfChecksOf(t testing.TB) string {
	if _, measures := t.(*testing.B); measures {
		return verifyVariable + "=cheap"
	}
	return SelfChecks()
}
