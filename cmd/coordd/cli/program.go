package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// SplitProgram returns the name of the program that a command line calls, and its arguments. etcd's
// image has no entry point, so its commands begin with a program. Here that follows the entry point.
func SplitProgram(args []string) (name string, rest []string) {
	name = strings.TrimSuffix(filepath.Base(args[0]), ".exe")
	if name == "coordd" && len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		if next := filepath.Base(args[1]); slices.Contains([]string{"coordd", "etcd", "etcdctl", "etcdutl"}, next) {
			return next, args[2:]
		}
	}
	return name, args[1:]
}

// IsEtcdctl reports whether a command runs under the name etcdctl, whose scripts rely on the behavior of that program.
func IsEtcdctl(cmd *cobra.Command) bool { return cmd.Root().Name() == "etcdctl" }
