package ctl

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
)

// CommandsWith is like Commands, with a given environment and further options for each client.
func CommandsWith(env map[string]string, opts ...client.Option) []*cobra.Command {
	lookup := func(name string) (string, bool) {
		value, ok := env[name]
		return value, ok
	}
	return commands(&settings{lookup: lookup, connection: connection{extra: opts}})
}
