//go:build unix

package recovery

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// Root rebuilds a member that runs as another user, who must be able to open the new files.
func TestRebuildKeepsTheOwner(t *testing.T) {
	t.Parallel()
	const user = 4711
	if err := os.Chown(t.TempDir(), user, user); err != nil && os.Getenv("COORDD_TEST_ROOT") != "required" {
		t.Skip("this test needs root:", err)
	}
	m := cluster.New(t, 1).Members[0]
	run(t, "put", "k", "v", "--endpoints", m.ClientURL)
	m.Kill()
	must.OK(t, filepath.WalkDir(m.Dir, func(path string, _ fs.DirEntry, _ error) error { return os.Chown(path, user, user) }))

	rebuild(t, m, "--force")
	must.OK(t, filepath.Walk(filepath.Join(m.Dir, "member"), func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s does not belong to the member's user", path)
		}
		return err
	}))
}
