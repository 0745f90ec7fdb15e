package backend

import "testing"

// Idle cursors must not keep copies of the largest rows in memory.
func TestReleasedCursorDropsLargeCopy(t *testing.T) {
	for size, want := range map[int]int{maxKeptCopy: maxKeptCopy, maxKeptCopy + 1: 0} {
		c := &fileCursor{pair: make([]byte, 1, size)}
		if c.release(); cap(c.pair) != want {
			t.Errorf("of %d bytes, the cursor keeps %d", size, cap(c.pair))
		}
	}
}
