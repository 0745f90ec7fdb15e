package health

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// The samples reach back for about an hour, however long the member runs.
func TestSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		s := &Samples{Take: func() *coorddpb.Sample { return &coorddpb.Sample{Revision: time.Since(begin).Milliseconds()} }}
		go func() { _ = s.Run(t.Context()) }()
		for range 100 {
			time.Sleep(7*time.Minute + time.Millisecond)
			list, now := s.List(), time.Since(begin)
			oldest := time.Duration(list[0].AgeMs) * time.Millisecond
			if len(list) != keepRecent+2 || oldest > 62*time.Minute || oldest < min(now-defaultInterval, 50*time.Minute) || list[1].AgeMs > 60_000 {
				t.Fatalf("after %v: %v", now, list)
			}
			for _, sample := range list {
				if sample.Revision+sample.AgeMs != now.Milliseconds() {
					t.Fatalf("after %v: %v", now, sample)
				}
			}
		}
	})
}
