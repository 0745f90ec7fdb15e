package ordered

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// systemd ends a start whose status stays the same for some minutes.
func TestReasonChangesEachMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reasons []string
		n := startNotice(func(reason string) { reasons = append(reasons, reason) }, zap.NewNop())
		n.wait("why")
		time.Sleep(150 * time.Second)
		n.wait("why")
		n.end()
		want := []string{
			"it follows the order of --rebuild: why",
			"it follows the order of --rebuild (for 1 min): why",
			"it follows the order of --rebuild (for 2 min): why",
			"",
		}
		if !slices.Equal(reasons[1:], want) {
			t.Errorf("got %q", reasons)
		}
	})
}
