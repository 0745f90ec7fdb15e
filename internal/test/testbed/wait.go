package testbed

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Timeout is the longest time to wait for an event that must come.
const Timeout = time.Minute

// The pause between two tries begins at firstPause and doubles up to longestPause.
const firstPause, longestPause = time.Millisecond, 16 * time.Millisecond

// Context returns a context for the calls of a test. It ends in the cleanup of the test, or after
// [Timeout].
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Eventually calls f until it returns nil. After [Timeout], it fails the test with the last error.
func Eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	end := time.Now().Add(Timeout)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s: %v", what, err)
		}
		time.Sleep(pause)
	}
}

var errFalse = errors.New("the condition is false")

// Until is like [Eventually], for a condition.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !ok() {
			return errFalse
		}
		return nil
	})
}

// Await returns the next value of c. It fails the test if none comes within [Timeout].
func Await[T any](t testing.TB, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(Timeout):
		t.Fatalf("waited in vain for a value of type %T", v)
	}
	return v
}

// Applied waits until the members have applied all writes that any member has acknowledged.
func Applied[M interface{ LinearizableWait(context.Context) error }](t testing.TB, members ...M) {
	t.Helper()
	ctx := Context(t)
	for _, m := range members {
		Eventually(t, "a member to apply all writes", func() error { return m.LinearizableWait(ctx) })
	}
}
