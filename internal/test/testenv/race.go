package testenv

// This file adapts tests to the race detector, which makes them five to twenty times slower.

import "testing"

// SkipSequential skips a test under the race detector. It is for an expensive test that makes all its calls from one
// goroutine. If those calls start goroutines, another test must run them under the detector.
func SkipSequential(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("the test is sequential, so it runs only without the race detector")
	}
}
