package inputs

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	seed   = flag.Uint64("seed", 0, "seed of the generated input; 0 for a new one")
	rounds = flag.Int("rounds", 1, "factor for the amount of input")
)

// limit is the time limit of a start or a call on a busy machine.
const limit = 90 * time.Second

func TestMain(m *testing.M) { cluster.Main(m) }

// dice makes the random choices of a test.
type dice struct{ *rand.Rand }

func newDice(t *testing.T) dice { return dice{rand.New(rand.NewPCG(testenv.SeedOr(t, *seed), 0))} }

func (d dice) pick(of ...string) string { return of[d.IntN(len(of))] }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func (d dice) boolean(b bool) string {
	if b {
		return d.pick("true", "1", "t", "T", "TRUE", "True")
	}
	return d.pick("false", "0", "f", "F", "FALSE", "False")
}
