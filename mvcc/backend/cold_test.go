package backend

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWhenFaultsAreFrequent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r faultRate
		faults := int64(1000)
		for _, x := range []struct {
			what   string
			after  time.Duration
			faults int64
			want   bool
		}{
			{"those of the start", 0, 0, false},
			{"a few", coldSample, fewFaults, false},
			{"some in a long time", time.Minute, 500, false},
			{"too soon for a look", coldSample / 2, 20, false},
			{"many", coldSample / 2, 0, true},
			{"soon afterwards", coldTime - time.Second, 0, true},
			{"later", time.Second, 0, false},
			{"a few on a slow disk", coldSample, 5, false},
			{"more and more", coldSample, 5, true},
			{"these go on", coldTime / 2, 500, true},
			{"soon after these", coldTime - time.Second, 0, true},
		} {
			time.Sleep(x.after)
			if faults += x.faults; r.frequent(func() int64 { return faults }) != x.want {
				t.Errorf("%s: want %v", x.what, x.want)
			}
		}
	})
}
