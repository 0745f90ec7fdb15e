package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Nothing is saved below the empty mount point, and backups begin when the volume is there.
func TestLateVolume(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	point, etc := t.TempDir(), t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(etc, "fstab"), []byte("LABEL=b "+point+" ext4 nofail\n"), 0o600))
	testenv.BindMount(t, etc, "/etc", false)
	synctest.Test(t, func(t *testing.T) {
		volume := t.TempDir()
		o := newOptions(t, point)
		o.OnState = func(err error) {
			if err != nil && strings.Contains(err.Error(), "line 1 of /etc/fstab") {
				equal(t, names(t, point))
				testenv.BindMount(t, volume, point, false)
			}
		}
		runFor(t, o, time.Minute)
		if saved := names(t, volume); len(saved) != 1 {
			t.Errorf("the volume has the files %v", saved)
		}
	})
}
