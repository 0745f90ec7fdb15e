package embed

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/secret"
	"github.com/coordd/coordd/internal/secret/credfiles"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testmount"
)

// A debugging container reaches the volume of another container through /proc/PID/root.
func TestFilesInAnotherContainer(t *testing.T) {
	if !testmount.Inside(t) {
		return
	}
	outside := t.TempDir()
	volume := testmount.Container(t, outside) + outside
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
	must.Get(credfiles.AddSecret(volume + "/secret"))(t)
	wantEmptyDir(t, outside)
}
