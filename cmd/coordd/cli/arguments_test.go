package cli

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestArgumentThatLooksLikeAShortFlag(t *testing.T) {
	for arg, hinted := range map[string]bool{"-x": true, "-d": true, "--discovery-srv": false} {
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.StringP("discovery-srv", "d", "", "")
		_, steps := Explain(AdviseFlag(f, "coordd user get", f.Parse([]string{arg})))
		if strings.Contains(strings.Join(steps, "\n"), "coordd user get ... -- "+arg) != hinted {
			t.Errorf("%s: got %q", arg, steps)
		}
	}
}
