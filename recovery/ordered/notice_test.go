package ordered

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/coordd/coordd/recovery/rebuild"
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

// The log of a member has a buffer of 1 MiB.
func TestManyRightsFitTheLog(t *testing.T) {
	var all rebuild.Rights
	for i := range 20000 {
		text := fmt.Sprintf("The deleted user %d is back", i)
		all.Regained = append(all.Regained, rebuild.Right{Kind: rebuild.DeletedUser, Text: text})
	}
	var out bytes.Buffer
	encoder := zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig())
	logRights(zap.New(zapcore.NewCore(encoder, zapcore.AddSync(&out), zap.WarnLevel)), all)
	if out.Len() >= 1<<20 {
		t.Fatalf("the line has %d bytes", out.Len())
	}
	var line struct{ Rights rebuild.Rights }
	if err := json.Unmarshal(out.Bytes(), &line); err != nil {
		t.Fatal(err)
	}
	named, omitted := line.Rights.Regained, line.Rights.Omitted
	if len(named) == 0 || named[0].Text != all.Regained[0].Text || len(named)+omitted != len(all.Regained) {
		t.Errorf("the line names %d rights and omits %d, want the first of %d", len(named), omitted, len(all.Regained))
	}
}
