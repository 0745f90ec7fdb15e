//go:build unix

package rebuild

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/test/must"
)

func TestRepeatedCommandNeedsNoBackups(t *testing.T) {
	for _, use := range []string{"", string(Snapshot)} {
		d, _ := stoppedMember(t)
		volume := t.TempDir()
		o := Options{Use: use, BackupDir: filepath.Join(volume, "snapshots"), Force: true}
		url := filepath.Join(volume, "archive")
		must.OK(t, os.Mkdir(o.BackupDir, 0o700), os.Mkdir(url, 0o700))
		copyData(t, d, filepath.Join(o.BackupDir, "m1-1-20270101T000000Z-1.db"))
		repeat := func(want Outcome) {
			t.Helper()
			o.Archive = must.Get(archive.Access{URL: url}.Open(nil))(t)
			if got, err := Rebuild(t.Context(), machineAt(d, nil), o); err != nil || got.Outcome != want {
				t.Errorf("--use %q: got %s and %v, want %s", use, got.Outcome, err, want)
			}
		}
		repeat(Done)
		must.OK(t, os.RemoveAll(volume))
		repeat(AlreadyDone)
		// With a file in the place of the volume, the directories cannot be listed.
		must.OK(t, os.WriteFile(volume, nil, 0o600))
		repeat(AlreadyDone)
	}
}

func TestVanishedSourceHidesNoReplacedOne(t *testing.T) {
	d, _ := stoppedMember(t)
	vanishing := filepath.Join(t.TempDir(), "other.db")
	o := Options{From: []datadir.Dir{{Root: vanishing}}, Use: filepath.Join(t.TempDir(), "backup.db"), Force: true}
	copyData(t, d, vanishing)
	copyData(t, d, o.Use)
	m := machineAt(datadir.Dir{Root: t.TempDir(), FS: d.FS}, nil)
	m.Name, m.PeerURLs = "m1", []string{"http://replacement:2380"}
	must.Get(Rebuild(t.Context(), m, o))(t)

	must.OK(t, os.Remove(vanishing))
	if got := must.Get(Rebuild(t.Context(), m, o))(t); got.Outcome != AlreadyDone {
		t.Errorf("with the same data: got %s", got.Outcome)
	}
	putEmbedded(t, d)
	copyData(t, d, o.Use)
	if got, err := Rebuild(t.Context(), m, o); !errors.Is(err, errSourceMissing) {
		t.Errorf("with other data: got %s and %v", got.Outcome, err)
	}
}

func TestDigestOfGrowingArchive(t *testing.T) {
	digest := func(until uint64, revision int64) string {
		s := backup(Archive, "1")
		s.replay = archive.Plan{Until: until, Revision: revision}
		return s.digest()
	}
	if digest(10, 0) == digest(11, 0) {
		t.Error("later entries have not changed the newest state")
	}
	if digest(10, 5) != digest(11, 5) {
		t.Error("later entries have changed the state at a revision")
	}
}

// copyData copies the data file of a stopped member.
func copyData(t *testing.T, d datadir.Dir, to string) {
	must.OK(t, os.WriteFile(to, must.Get(os.ReadFile(d.Data()))(t), 0o600))
}
