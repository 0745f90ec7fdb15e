package boot

import (
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/probecases"
)

func TestProbeCases(t *testing.T) {
	for _, c := range probecases.All() {
		synctest.Test(t, func(t *testing.T) {
			s := newSeeder(Config{Network: c.Peer})
			s.seen.origins = []uint64{probecases.Origin}
			got := "gone"
			switch survivor, err := s.survives(t.Context(), probecases.URL); {
			case err != nil:
				got = "later"
			case survivor != "":
				got = "waits"
			}
			if got != c.Restore {
				t.Errorf("%s: got %s, want %s", c.Name, got, c.Restore)
			}
		})
	}
}
