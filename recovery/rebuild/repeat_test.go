//go:build unix

package rebuild

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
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
			if got, err := Rebuild(t.Context(), machineAt(d, nil), o); err != nil || got.Outcome != want || got.Unread != (want == AlreadyDone) {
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

// Before the start of the member, the same words are another command if their file has other data.
func TestRepeatedCommandWithAnotherFile(t *testing.T) {
	testenv.SkipLong(t)
	d := datadir.Dir{Root: t.TempDir()}
	RunMember(t, d, func(c *client.Client) { must.Get(c.Put(t.Context(), "k", "intact"))(t) })
	intact := must.Get(os.ReadFile(d.Data()))(t)
	damaged := bytes.ReplaceAll(intact, []byte("intact"), []byte("broken"))
	putEmbedded(t, d)
	later := must.Get(os.ReadFile(d.Data()))(t)
	o := Options{Use: filepath.Join(t.TempDir(), "backup.db"), Force: true}
	for i, data := range [][]byte{damaged, intact, later} {
		for _, want := range []Outcome{Done, AlreadyDone} {
			// A script downloads the file in each run.
			must.OK(t, os.WriteFile(o.Use, data, 0o600))
			if got := must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t); got.Outcome != want || got.Unread {
				t.Fatalf("file %d: got %s, want %s; unread: %v", i, got.Outcome, want, got.Unread)
			}
		}
	}
	// The file is replaced while the command asks.
	must.OK(t, os.WriteFile(o.Use, intact, 0o600), os.WriteFile(o.Use+".new", later, 0o600))
	o.Confirm = func(*Plan) error { return os.Rename(o.Use+".new", o.Use) }
	for range 2 {
		if got := must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t); got.Outcome != Done {
			t.Fatalf("around the replacement: got %s", got.Outcome)
		}
		o.Confirm = nil
	}
	must.OK(t, os.Remove(o.Use))
	if got := must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t); got.Outcome != AlreadyDone || !got.Unread {
		t.Errorf("without the file: got %s; unread: %v", got.Outcome, got.Unread)
	}
}

// The rebuild replaces the member's own files, which stay the same source.
func TestRepeatedCommandWithOwnFiles(t *testing.T) {
	for _, own := range []string{".", layout.Member, filepath.Join(layout.Member, layout.Snap, layout.Data)} {
		d, _ := stoppedMember(t)
		o := Options{Use: filepath.Join(d.Root, own), Force: true}
		for _, want := range []Outcome{Done, AlreadyDone} {
			if got := must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t); got.Outcome != want {
				t.Errorf("%s: got %s, want %s", own, got.Outcome, want)
			}
		}
	}
}

// An unused result that a second rebuild has set aside is no source of a third.
func TestThreeRebuildsOnAnEmptyMachine(t *testing.T) {
	from, s := stoppedMember(t)
	m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
	m.PeerURLs = s.self().PeerURLs
	for voters := 1; voters <= 3; voters++ {
		o := Options{From: []datadir.Dir{from}, Voters: voters, Force: true}
		if got := must.Get(Rebuild(t.Context(), m, o))(t); got.Chosen.Path != from.Root || got.Replaced != "" {
			t.Errorf("rebuild %d takes %v, and has replaced %q", voters, got.Chosen, got.Replaced)
		}
	}
}

func TestVotersCorrectAnUnusedResult(t *testing.T) {
	from, s := stoppedMember(t)
	m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
	m.PeerURLs = s.self().PeerURLs
	m.Expect = 3
	for _, voters := range []int{0, m.Expect} {
		plan := must.Get(Rebuild(t.Context(), m, Options{From: []datadir.Dir{from}, Voters: voters, Force: true}))(t)
		if plan.Voters != max(voters, 1) {
			t.Errorf("with --voters %d, the cluster of one waits for %d", voters, plan.Voters)
		}
	}
}

// copyData copies the data file of a stopped member.
func copyData(t *testing.T, d datadir.Dir, to string) {
	must.OK(t, os.WriteFile(to, must.Get(os.ReadFile(d.Data()))(t), 0o600))
}
