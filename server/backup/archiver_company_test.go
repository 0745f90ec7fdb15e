package backup

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/archive"
)

func TestWhenAnIdleClusterBecomesACompetitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &company{review: time.Minute}
		want := func(what string, pause time.Duration, successors []uint64, competitors ...uint64) {
			time.Sleep(pause)
			if got := c.competitors(archive.Verdict{Window: new(archive.Window), Unopposed: successors}); !slices.Equal(got, competitors) {
				t.Errorf("%s: got %v, want %v", what, got, competitors)
			}
		}
		for range 10 {
			want("after a boot", time.Minute, []uint64{1})
		}
		want("after ten minutes", time.Minute, []uint64{1}, 1)
		want("a successor that appears", time.Minute, []uint64{2}, 2)
		want("after the machine was frozen", time.Hour, []uint64{3})
	})
}
