// Package lastrelease gives the tests of upgrades the source of the last release.
package lastrelease

import (
	"os/exec"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Commit is the commit of the last release.
const Commit = "3d3babb6"

// Source returns a new directory with the source of the last release.
func Source(t *testing.T) string {
	t.Helper()
	const script = `git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$2"`
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "bash", "-eo", "pipefail", "-c", script, "bash", Commit, dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		testenv.Missing(t, "the test needs tar, git and a clone with commit %s (git fetch --unshallow): %v: %s",
			Commit, err, out)
	}
	return dir
}
