package main

import (
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
)

// A large saved index postpones the next collection, unless the environment decides.
func TestGCExpectsIndex(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	dir := t.TempDir()
	expect := func(when string, tuner *gcTuner, want int) {
		t.Helper()
		if tuner.expectIndex(dir); tuner.current != want {
			t.Errorf("%s: %d %%, want %d", when, tuner.current, want)
		}
	}
	expect("without a saved index", &gcTuner{current: gcMaxPercent}, gcMaxPercent)
	path := filepath.Join(dir, "member", "snap", "db.index")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, make([]byte, gcFirstHeap), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("with one", &gcTuner{current: gcPercent}, 100*indexExpansion)
	expect("with a small one", &gcTuner{current: gcMaxPercent}, gcMaxPercent)
	expect("with a limit", tuneGC([]string{"GOMEMLIMIT=1GiB"}), gcPercent)
}

func TestGCRoomOfBusyMembers(t *testing.T) {
	const mb, none = 1 << 20, math.MaxInt64
	for name, x := range map[string]struct {
		load gcLoad
		want int
	}{
		"idle":            {gcLoad{64 * mb, 50 * mb, mb, none}, 100},
		"some writes":     {gcLoad{64 * mb, 50 * mb, 43 * mb, none}, 200},
		"many writes":     {gcLoad{64 * mb, 50 * mb, 1000 * mb, none}, 400},
		"a small index":   {gcLoad{7 * mb, 5 * mb, 1000 * mb, none}, 200},
		"a huge index":    {gcLoad{2000 * mb, 1500 * mb, 1000 * mb, none}, 100},
		"a limit of 1 GB": {gcLoad{64 * mb, 50 * mb, 1000 * mb, 1024 * mb}, 200},
	} {
		if got := percentFor(x.load); got != x.want {
			t.Errorf("%s: %d %%, want %d", name, got, x.want)
		}
	}
}

// The rate counts only the allocations since the last call. Other goroutines add a little to each figure.
func TestGCMeasuresLoad(t *testing.T) {
	const size, limit = 32 << 20, 1 << 40
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	synctest.Test(t, func(t *testing.T) {
		var tuner gcTuner
		after := func(d time.Duration) gcLoad {
			<-time.After(d)
			runtime.GC()
			runtime.GC() // empties the pools
			return tuner.measure()
		}
		before := after(0)
		values, index := make([]byte, size), make([]*byte, size/unsafe.Sizeof(new(byte)))
		index[len(index)-1] = &values[0]
		busy := after(4 * time.Second)
		runtime.KeepAlive(index)
		idle := after(4 * time.Second)
		for name, x := range map[string]struct{ got, want int64 }{
			"live":      {int64(busy.live) - int64(before.live), 2 * size},
			"scanned":   {int64(busy.scanned) - int64(before.scanned), size},
			"busy rate": {int64(busy.perSecond), 2 * size / 4},
			"idle rate": {int64(idle.perSecond), 0},
			"limit":     {int64(busy.limit), limit},
		} {
			if max(x.got-x.want, x.want-x.got) > size/4 {
				t.Errorf("%s: %d, want about %d", name, x.got, x.want)
			}
		}
	})
}
