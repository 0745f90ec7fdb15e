//go:build unix

package rebuild

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// saveAs copies the data file of a stopped member to a scheduled snapshot with a year in its name, and gives its
// member a name.
func saveAs(t *testing.T, d datadir.Dir, backups string, year int, name string) string {
	path := filepath.Join(backups, fmt.Sprintf("m-1-%d0101T000000Z-1.db", year))
	must.OK(t, os.WriteFile(path, must.Get(os.ReadFile(d.Data()))(t), 0o600))
	b := must.Get(backend.Open(path, backend.Options{}))(t)
	members := must.Get(member.Open(b))(t)
	must.OK(t, members.SetAttributes(members.Members()[0].ID, name, nil), b.Commit(b.Position(), true), b.Close())
	return path
}

func TestSharedBackupDirectory(t *testing.T) {
	backups := t.TempDir()
	d, s := stoppedMember(t)
	older := saveAs(t, d, backups, 2030, "prod")
	putEmbedded(t, d)
	newer := saveAs(t, d, backups, 2010, "prod")
	staging, _ := stoppedMember(t)
	neighbour := saveAs(t, staging, backups, 2040, "staging")
	must.OK(t, os.WriteFile(filepath.Join(backups, "m-2-20500101T000000Z-9.db"), []byte("damaged"), 0o600))
	copied := time.Now().Add(time.Hour)
	must.OK(t, os.Chtimes(newer, copied, copied))
	wipedMachine := func(name string) Machine {
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
		m.Name, m.PeerURLs = name, s.self().PeerURLs
		return m
	}

	for _, use := range []string{"", "snapshot"} {
		m := wipedMachine("prod")
		plan := must.Get(Rebuild(t.Context(), m, Options{BackupDir: backups, Use: use}))(t)
		if plan.Chosen.Path != newer || len(plan.Writes) > 0 || !plan.Chosen.Time.Before(copied.Add(-time.Minute)) {
			t.Errorf("--use %q: it takes %+v, and loses %q", use, plan.Chosen, plan.Writes)
		}
		record := must.Get(splitbrain.Recall(vfs.OS(), m.Dir.Member()))(t)
		if givenUp := record.Predecessor.GetRebuild().GetGivenUp(); len(givenUp) > 0 {
			t.Errorf("--use %q gives up %v", use, givenUp)
		}

		_, err := Rebuild(t.Context(), wipedMachine("renamed"), Options{BackupDir: backups, Use: use})
		text := fmt.Sprint(err)
		if !strings.Contains(text, newer) || !strings.Contains(text, neighbour) || strings.Contains(text, older) {
			t.Errorf("--use %q with another name: got %v", use, err)
		}
	}
}

// The plan has warned of another cluster's snapshot, so the operator adds the right one, and rebuilds again.
func TestRepeatedCommandAfterAWrongGuess(t *testing.T) {
	staging, _ := stoppedMember(t)
	prod, _ := stoppedMember(t)
	for first, use := range map[string]string{"": "snapshot", "snapshot": ""} {
		o := Options{BackupDir: t.TempDir(), Use: first}
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
		m.Name, m.PeerURLs = "prod", []string{"http://replacement:2380"}
		saveAs(t, staging, o.BackupDir, 2030, "staging")
		for _, want := range []Outcome{Done, AlreadyDone} {
			if plan := must.Get(Rebuild(t.Context(), m, o))(t); plan.Outcome != want || !plan.Moved {
				t.Fatalf("--use %q: got %s, want %s with a warning", use, plan.Outcome, want)
			}
		}
		right := saveAs(t, prod, o.BackupDir, 2031, "prod")
		o.Use = use
		plan, err := Rebuild(t.Context(), m, o)
		if err == nil && plan.Chosen.Path != right || err != nil && !strings.Contains(err.Error(), right) {
			t.Errorf("--use %q neither takes nor offers %s: got %s from %v, %v", use, right, plan.Outcome, plan.Chosen, err)
		}
	}
}

func TestOwnSnapshotAtANewAddress(t *testing.T) {
	backups := t.TempDir()
	d, _ := stoppedMember(t)
	saved := saveAs(t, d, backups, 2030, "m1")
	for name, witnesses := range map[string]int{"m1": 1, "drill": 0} {
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
		m.Name, m.PeerURLs = name, []string{"http://replacement:2380"}
		// A snapshot without the name must not make an order spent.
		if found := must.Get(m.Backups(t.Context(), Options{BackupDir: backups}))(t); len(found) != witnesses {
			t.Errorf("%s has the backups %v", name, found)
		}
		plan := must.Get(Rebuild(t.Context(), m, Options{BackupDir: backups, DryRun: true}))(t)
		if strings.Contains(plan.Order, "/use=") != (witnesses == 0) {
			t.Errorf("%s gets the order %q", name, plan.Order)
		}
		plan = must.Get(Rebuild(t.Context(), m, Options{BackupDir: backups}))(t)
		if plan.Chosen.Path != saved || !plan.Moved {
			t.Errorf("%s takes %v, and warns: %v", name, plan.Chosen, plan.Moved)
		}
	}
}

// A surviving member shows the cluster of this machine, so a snapshot that only has the right name is a neighbour's.
func TestSurvivorGoesBeforeTheName(t *testing.T) {
	backups := t.TempDir()
	d, s := stoppedMember(t)
	saved := saveAs(t, d, backups, 2030, "m1")
	for name, c := range map[string]struct {
		origin uint64
		unused bool
		use    string
		want   Guard
	}{
		"other cluster": {origin: s.Origin + 1, want: guardNoData},
		"same cluster":  {origin: s.Origin},
		"unused":        {origin: s.Origin + 1, unused: true},
		"chosen":        {origin: s.Origin + 1, use: saved},
	} {
		info := survivor(2, 1, false).peerInfo
		info.Origin, info.Unused = c.origin, c.unused
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, info)
		m.Name, m.PeerURLs = "m1", []string{"http://replacement:2380"}
		_, err := Rebuild(t.Context(), m, Options{BackupDir: backups, Use: c.use, DryRun: true})
		if guardOf(err) != c.want || (err != nil) != strings.Contains(fmt.Sprint(err), "--use "+saved) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

// fullDisk is a file system with little room.
type fullDisk struct{ vfs.FS }

func (fullDisk) Free(string) (int64, error) { return 1 << 20, nil }

func TestDryRunChecksTheSpace(t *testing.T) {
	from, s := stoppedMember(t)
	m := machineAt(datadir.Dir{Root: filepath.Join(t.TempDir(), "not", "created"), FS: vfs.OS()}, nil)
	m.PeerURLs = s.self().PeerURLs
	o := Options{From: []datadir.Dir{from}, Force: true, DryRun: true}
	must.Get(Rebuild(t.Context(), m, o))(t)
	m.Dir.FS = fullDisk{vfs.OS()}
	if _, err := Rebuild(t.Context(), m, o); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}

func TestSecondRebuildKnowsTheFilesFromBeforeTheFirst(t *testing.T) {
	d, _ := stoppedMember(t)
	first := must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)
	second := must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true, Voters: 3}))(t)
	if first.Replaced != first.Kept[0] || second.Replaced != first.Replaced || second.Kept[0] == first.Kept[0] {
		t.Errorf("%q and then %q were kept, and an undo needs %s", first.Kept, second.Kept, second.Replaced)
	}
}
