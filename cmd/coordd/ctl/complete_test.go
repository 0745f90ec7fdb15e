package ctl

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Each entry of completions belongs to a command with at least as many arguments.
func TestCompletionsHaveCommands(t *testing.T) {
	root := &cobra.Command{Use: "coordd"}
	root.AddCommand(commands(&settings{})...)
	for path, values := range completions {
		c, rest, err := root.Find(strings.Fields(path))
		if err != nil || len(rest) > 0 || !c.Runnable() {
			t.Errorf("%s is not a command: %v", path, err)
		} else if strings.Count(c.Use, "<") < len(values) {
			t.Errorf("%s has fewer than %d arguments", path, len(values))
		}
	}
}
