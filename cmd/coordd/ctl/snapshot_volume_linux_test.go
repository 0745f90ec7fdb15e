package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestSnapshotBelowMissingVolume(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	point, etc := t.TempDir(), t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(etc, "fstab"), []byte("LABEL=b "+point+" ext4 nofail\n"), 0o600))
	testenv.BindMount(t, etc, "/etc", false)
	tl := newTool(t)
	save := "snapshot save " + filepath.Join(point, "s.db")
	tl.expect(save, 0, "Warning", "line 1 of /etc/fstab", "Snapshot saved")
	testenv.BindMount(t, t.TempDir(), point, false)
	if out := tl.expect(save, 0); strings.Contains(out, "Warning") {
		t.Errorf("with the volume: %s", out)
	}
}
