package embed

import (
	"bytes"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
)

func TestConsoleLogIsPrintable(t *testing.T) {
	var out bytes.Buffer
	lg, closeLog, err := NewLogger(LogOptions{Format: "console", Level: "info"}, &out, &out)
	must.OK(t, err)
	lg.With(zap.String("a", "\u009b")).Info("é\n\x1b", zap.String("b", "\u202e\n"))
	must.OK(t, closeLog())
	if want := "\t" + `é\n\x1b` + "\t" + `{"a": "\u009b", "b": "\u202e\n"}` + "\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the end %q", &out, want)
	}
}
