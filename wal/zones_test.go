package wal

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

func TestOnlyShortRecordsFillZones(t *testing.T) {
	var written int
	l := create(t, newFS(t), Options{OnWrite: func(bytes int, _ time.Duration) { written = bytes }})
	defer func() { must.OK(t, l.Close()) }()
	index := uint64(0)
	// zeros appends an entry, and reports whether more than its blocks were written.
	zeros := func(size int) bool {
		index++
		must.OK(t, l.Append(nil, entries(index, index, 1, size), true))
		return written > size+size/100+2*pageSize
	}
	for range 30 { // through several segments
		if zeros(70 << 10) {
			t.Fatalf("the long entry %d wrote %d bytes", index, written)
		}
	}
	if zeros(2 * pageSize) {
		t.Errorf("a short entry among long ones wrote %d bytes", written)
	}
	fills := 0
	for range 3 * zoneSize / 1000 {
		if zeros(1000) {
			fills++
		}
	}
	if fills < 3 || fills > 5 {
		t.Errorf("short entries have filled %d zones", fills)
	}
}
