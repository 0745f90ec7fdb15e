package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestEachStartChecksTheVolume(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	point, etc := t.TempDir(), t.TempDir()
	testenv.BindMount(t, etc, "/etc", false)
	list := func(line string) {
		must.OK(t, os.WriteFile(filepath.Join(etc, "fstab"), []byte("# volumes\n"+line), 0o600))
	}
	core, logs := observer.New(zap.WarnLevel)
	c := NewTestConfig(filepath.Join(point, "data"))
	c.Logger = zap.New(core)
	serves := func() { must.OK(t, ready(t, start(t, c)).Close()) }
	refuses := func() {
		t.Helper()
		n, err := Start(testContext(t), c)
		must.OK(t, n.Close())
		if err == nil || !strings.Contains(err.Error(), "line 2 of /etc/fstab (LABEL=data "+point+" ext4)") {
			t.Errorf("without the volume: %v", err)
		}
	}
	serves()

	line := "LABEL=data " + point + " ext4"
	list(line)
	refuses()
	testenv.BindMount(t, point, point, false) // ReadWritePaths
	refuses()
	testenv.BindMount(t, c.Dir, c.Dir, false) // StateDirectory
	refuses()

	list("#" + line)
	serves()
	list(line + " defaults # mount skips this line")
	serves()
	if logs.FilterMessageSnippet("whether a volume").Len() != 1 {
		t.Errorf("a malformed line gives the warnings %v", logs.All())
	}

	list(line)
	volume := testenv.SmallMount(t, 512<<20)
	must.OK(t, os.CopyFS(volume, os.DirFS(point)))
	testenv.BindMount(t, volume, point, false)
	serves()
}
