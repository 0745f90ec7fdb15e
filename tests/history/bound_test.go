package history

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/coordd/coordd/internal/test/must"
)

// TestBound reads a key after a put without an answer. The read may miss the put only until a watch has it.
func TestBound(t *testing.T) {
	l := NewLedger()
	must.OK(t, l.Add(2, []Change{{Key: Name(0, 0), Pair: Pair{Value: "1", Create: 2, Mod: 2, Version: 1}}}, 20, "watch"))
	for readAt, want := range map[int64]porcupine.CheckResult{15: porcupine.Ok, 25: porcupine.Illegal} {
		ops := []porcupine.Operation{
			{Input: Request{Then: []Step{{Kind: Put, Value: 1}}}, Output: Output{Revision: 2}, Call: 1, Return: 10},
			{
				Input: Request{Then: []Step{{Kind: Get}}}, Call: readAt, Return: readAt + 1,
				Output: Output{Known: true, Revision: 1, Succeeded: true, Results: make([]Result, 1)},
			},
		}
		l.Bound(ops)
		if got := Check(ops, time.Minute)[0].Result; got != want {
			t.Errorf("a read at %d is %s, want %s", readAt, got, want)
		}
	}
}
