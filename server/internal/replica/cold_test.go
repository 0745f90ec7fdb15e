package replica

import (
	"testing"
	"time"
)

func TestWhenRowsAreFetched(t *testing.T) {
	var faults int64
	c, now := coldRows{pageFaults: func() int64 { return faults }}, time.Now()
	for _, x := range []struct {
		what         string
		took         time.Duration
		size, faults int64
		want         bool
	}{
		{"a lack of processor time", time.Second, coldFile, 0, false},
		{"a small file", time.Second, coldFile - 1, 5, false},
		{"a fast run", 10 * slowEntry, coldFile, 5, false},
		{"waits for the disk", time.Second, coldFile, 5, true},
		{"soon afterwards", time.Millisecond, coldFile, 0, true},
		{"slow without further waits", coldTime, coldFile, 0, false},
	} {
		begin := now
		now, faults = now.Add(x.took), faults+x.faults
		if c.ran(10, begin, now, x.size); c.fetches(now) != x.want {
			t.Errorf("%s: fetches is %v", x.what, !x.want)
		}
	}
}
