package power

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	cuts        = flag.Int("cuts", 0, "number of cuts, divided among four clusters; 0 is a short run")
	memberFlags = flag.String("flags", "", "further flags for the members, separated by spaces")
)

const (
	// shortCuts is the number of cuts of each cluster in a short run. Two clusters then have all phases.
	shortCuts = 5
	// shortTime is the time after which a short run begins no phase but the first of each cluster.
	shortTime = 40 * time.Second
)

func TestPowerCuts(t *testing.T) {
	sizes, seed, began := []int{3, 1}, testenv.SeedOr(t, 0), time.Now()
	more := func(done int) bool {
		if *cuts > 0 {
			return done*len(sizes)*len(fileSystems) < *cuts
		}
		return done == 0 || done < shortCuts && time.Since(began) < shortTime
	}
	var allCuts, allWrites atomic.Int64
	t.Cleanup(func() { t.Logf("%d cuts, %d acknowledged writes", allCuts.Load(), allWrites.Load()) })
	for _, size := range sizes {
		for i, fs := range fileSystems {
			t.Run(fmt.Sprintf("%s-%d", fs.name, size), func(t *testing.T) {
				t.Parallel()
				d := newDrill(t, fs, size, rand.New(rand.NewPCG(seed, uint64(size<<8|i))), strings.Fields(*memberFlags)...)
				phases := phasesFor(size)
				first := int(seed%uint64(len(phases))) + size + i*shortCuts
				for n := 0; more(n) && !t.Failed(); n++ {
					p := phases[(first+n)%len(phases)]
					t.Run(p.name, func(t *testing.T) {
						p.run(d, t)
						d.start(t)
						must.OK(t, d.verify(t.Context()))
					})
				}
				allCuts.Add(int64(d.cuts))
				allWrites.Add(d.writes.acknowledged.Load())
			})
		}
	}
}

// A cut must harm a member that omits fsync, or TestPowerCuts is blind. The kernel may have written
// everything by chance, so there are several cuts.
func TestCutsFindMissingFsync(t *testing.T) {
	for _, fs := range fileSystems {
		t.Run(fs.name, func(t *testing.T) {
			t.Parallel()
			d := newDrill(t, fs, 1, rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0)), "--unsafe-no-fsync")
			for range 10 {
				must.OK(t, d.machines[0].disk.flush()) // so that the member does not simply begin empty
				d.cutWrites(t)
				d.start(t)
				err := d.verify(t.Context())
				if errors.Is(err, errLost) || errors.Is(err, errEnded) {
					t.Log("as expected:", err)
					return
				}
				must.OK(t, err)
			}
			t.Errorf("%d cuts have lost nothing", d.cuts)
		})
	}
}
