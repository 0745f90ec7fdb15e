package snap

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/wal"
)

// A process is killed after it has renamed a snapshot to the data file, and before it has synced the directory.
// The next process uses that file, so a later power cut must not bring back the old one.
func TestOpenCompletesInterruptedRename(t *testing.T) {
	disk, db := simfs.NewMem(), filepath.Join(testDir, "db")
	s := store(t, disk)
	for i, data := range []string{"old", "new"} {
		path, err := receive(t, s, wal.Position{Index: uint64(i + 1), Term: 1}, []byte(data))
		must.OK(t, err)
		must.OK(t, disk.Rename(path, db)) // the next Save makes the first one durable
	}
	disk = disk.Kill()
	if got := read(t, disk.Crash(nil), db); !bytes.Equal(got, []byte("old")) {
		t.Fatalf("the durable data file is %q, so this test shows nothing", got)
	}
	store(t, disk)
	if got := read(t, disk.Crash(nil), db); !bytes.Equal(got, []byte("new")) {
		t.Errorf("after a start and a power cut, the data file is %q", got)
	}
}
