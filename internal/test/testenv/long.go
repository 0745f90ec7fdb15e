package testenv

import "testing"

// SkipLong skips a test with -short. Beside the code, it is for a test that needs more than about half a second of CPU
// time, or waits for more than a second. In the suites of make interop, it is for a test of more than ten seconds,
// and for a variant of a story that another test tells.
func SkipLong(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("the test takes long; run it without -short")
	}
}
