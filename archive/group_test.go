//go:build linux

package archive

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestFilesInheritTheGroup(t *testing.T) {
	group := os.Getegid()
	if os.Chown(t.TempDir(), -1, 4242) == nil {
		group = 4242
	}
	for _, c := range []struct{ root, folder, file fs.FileMode }{
		{0o700, 0o700, 0o600},
		{0o755, 0o700, 0o600},
		{0o770, 0o770, 0o640},
		{0o777, 0o770, 0o640},
		{0o775 | fs.ModeSetgid, 0o770, 0o640},
		{0o750 | fs.ModeSetgid, 0o750, 0o640},
	} {
		root := t.TempDir()
		must.OK(t, os.Chown(root, -1, group))
		must.OK(t, os.Chmod(root, c.root))
		a, err := Access{URL: root}.Open(nil)
		must.OK(t, err)
		must.OK(t, a.Write(t.Context(), "a/b/c", nil))
		for name, want := range map[string]fs.FileMode{partFolder: c.folder, "a": c.folder, "a/b": c.folder, "a/b/c": c.file} {
			info, err := os.Stat(filepath.Join(root, name))
			must.OK(t, err)
			if id, _ := groupID(info); info.Mode().Perm() != want || want&0o070 != 0 && id != group {
				t.Errorf("below %v, %s has %v and group %d, want %v", c.root, name, info.Mode(), id, want)
			}
		}
	}
}
