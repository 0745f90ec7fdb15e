package boot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A member keeps its id while /etc/fstab shows that the volume of its WAL is missing.
func TestNoStartBelowMissingVolume(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	cfg, etc := founder(t), t.TempDir()
	must.OK(t, cfg.Dir.Make())
	must.OK(t, os.WriteFile(filepath.Join(etc, "fstab"), []byte("UUID=1 "+cfg.Dir.WALDir()+" ext4 defaults,nofail 0 2\n"), 0o600))
	testenv.BindMount(t, etc, "/etc", false)
	if _, err := Inspect(cfg.Dir); err == nil || !strings.Contains(err.Error(), "not mounted") {
		t.Errorf("without the volume: %v", err)
	}
	testenv.BindMount(t, t.TempDir(), cfg.Dir.WALDir(), false)
	must.Get(Inspect(cfg.Dir))(t)
}
