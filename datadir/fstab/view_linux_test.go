package fstab

import (
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/userfile"
)

// A volume that this process lacks is no reason to refuse a path into a container that has it.
func TestVolumeOfContainer(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	volume := userfile.RealPath(t.TempDir())
	root := testenv.ContainerMount(t, volume)
	entries, _ := parse("/dev/sdb " + volume + " ext4 defaults 0 0\n")
	for prefix, want := range map[string]bool{"": true, "/proc/self/root": true, root: false} {
		if path, _, missing := findMissing(entries, []string{prefix + volume + "/data"}); missing != want {
			t.Errorf("below %q: missing is %t for %q", prefix, missing, path)
		}
	}
	if got := MountPoint(root + volume + "/data"); got != root+volume {
		t.Errorf("the mount point is %q, want %q", got, root+volume)
	}
}
