package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/secret"
)

// A debugging container reaches the volume of another container through /proc/PID/root.
func TestFilesInAnotherContainer(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	outside := t.TempDir()
	volume := testenv.ContainerMount(t, outside) + outside
	c := NewTestConfig(volume + "/data")
	c.WALDir = volume + "/wal"
	c.Backup.Dir = volume + "/backups"
	c.Archive.URL = volume + "/archive"
	c.Audit.Path = volume + "/audit"
	n := ready(t, start(t, c))
	must.Get(n.Client().Put(testContext(t), "key", "value"))(t)
	for _, pattern := range []string{"data/member", "wal/*", "backups/*.db", "archive/*", "audit"} {
		awaitTrue(t, pattern, func() bool { return len(must.Get(filepath.Glob(filepath.Join(volume, pattern)))(t)) > 0 })
	}
	fillWAL(t, n, c.Dir, c.WALDir)

	must.OK(t, os.WriteFile(volume+"/secret", secret.New(), 0o600))
	must.Get(secret.AddSecret(volume + "/secret"))(t)
	wantEmptyDir(t, outside)
}

// After cd and mount, a relative path leads beneath the volume, where the member would begin without its data.
func TestHiddenWorkingDirectory(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	t.Chdir(dir)
	testenv.BindMount(t, t.TempDir(), dir, false)
	if _, err := Start(testContext(t), NewTestConfig("data")); err == nil || !strings.Contains(err.Error(), "beneath the volume") {
		t.Errorf("the start has returned %v", err)
	}
	wantEmptyDir(t, ".")
	ready(t, start(t, NewTestConfig(filepath.Join(dir, "data"))))
}
