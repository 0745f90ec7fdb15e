package power

import (
	"io/fs"
	"os"
	"slices"
	"testing"
	"time"
)

// The functions of this file choose the moment of a cut. Every moment is a valid one, so a busy machine
// cannot make a test fail here.

// pause waits for a random time.
func (d *drill) pause(most time.Duration) { time.Sleep(time.Duration(d.rand.Int64N(int64(most)))) }

// within reports whether a condition becomes true in time. It returns right after that.
func within(waitTimeout time.Duration, condition func() bool) bool {
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if condition() {
			return true
		}
	}
	return false
}

// namesIn returns the paths below a directory, which may be missing or change meanwhile.
func namesIn(dir string) (names []string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error { // returns nil
		names = append(names, name)
		return nil
	})
	return names
}

// awaitChanges waits until the names below a directory have changed a random number of times, or change no
// more. That finds the steps of a procedure at any speed.
func (d *drill) awaitChanges(t *testing.T, dir string, most int) {
	var before []string
	now, waitTimeout := namesIn(dir), 15*time.Second
	for range 1 + d.rand.IntN(most) {
		before = now
		if !within(waitTimeout, func() bool { now = namesIn(dir); return !slices.Equal(now, before) }) {
			t.Log("after the last change of names")
			return
		}
		waitTimeout = 2 * time.Second
	}
	t.Logf("after %q came and %q went", without(now, before), without(before, now))
}

// without returns the names of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return slices.Contains(b, name) })
}
