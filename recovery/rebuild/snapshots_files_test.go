//go:build unix

package rebuild

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/datadir"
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

func TestFromTakesFoldersOfSnapshots(t *testing.T) {
	own, copied := t.TempDir(), t.TempDir()
	d, s := stoppedMember(t)
	saveAs(t, d, own, 2030, "m1")
	saveAs(t, d, copied, 2031, "m1")
	putEmbedded(t, d)
	newest := saveAs(t, d, copied, 2010, "m1")
	m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
	m.Name, m.PeerURLs = "m1", s.self().PeerURLs
	for _, backups := range []string{"", own, copied} {
		o := Options{From: []datadir.Dir{{Root: copied}}, BackupDir: backups, DryRun: true}
		if plan := must.Get(Rebuild(t.Context(), m, o))(t); plan.Chosen.Path != newest || len(plan.Sources) != 2 {
			t.Errorf("with --backup-dir %q, it takes %v of %v", backups, plan.Chosen, plan.Sources)
		}
	}
}

func TestSnapshotsAreListedByRevision(t *testing.T) {
	var all []*Source
	for _, n := range []int64{3, 1, 2} {
		all = append(all, backup(Snapshot, "1", func(s *Source) {
			s.Origin = uint64(n)
			s.Revision = n
		}))
	}
	_, err := choose(all)
	listed := regexp.MustCompile(`(?s)revision 1,.*revision 2,.*revision 3,`)
	if ruleOf(err) != ruleUndecided || !listed.MatchString(err.Error()) {
		t.Errorf("got %v", err)
	}
}

// The only snapshot may be a neighbour's, also if its member has the name of this one.
func TestSnapshotFromAnotherAddressNeedsAChoice(t *testing.T) {
	backups := t.TempDir()
	d, _ := stoppedMember(t)
	saved := saveAs(t, d, backups, 2030, "m1")
	for name, proofs := range map[string]int{"m1": 1, "drill": 0} {
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, nil)
		m.Name, m.PeerURLs = name, []string{"http://replacement:2380"}
		// A snapshot without the name must not make an order spent.
		if found := must.Get(m.Backups(t.Context(), Options{BackupDir: backups}))(t); len(found) != proofs {
			t.Errorf("%s has the backups %v", name, found)
		}
		_, err := Rebuild(t.Context(), m, Options{BackupDir: backups})
		if ruleOf(err) != ruleNoData || !strings.Contains(err.Error(), "--use "+saved) {
			t.Errorf("%s: got %v", name, err)
		}
		plan := must.Get(Rebuild(t.Context(), m, Options{BackupDir: backups, Use: "snapshot", DryRun: true}))(t)
		if plan.Chosen.Path != saved || !strings.Contains(plan.Order, "/use=") {
			t.Errorf("%s takes %v, with the order %q", name, plan.Chosen, plan.Order)
		}
	}
}

// Three clusters have run here, one after another. The clocks of the rebuilds and the names of the files say that the
// first one is the latest.
func TestTwoRebuildsBeforeTheLossOfAllDisks(t *testing.T) {
	o := Options{BackupDir: t.TempDir(), Force: true}
	d, s := stoppedMember(t)
	machineIn := func(d datadir.Dir, year int) Machine {
		m := machineAt(d, nil)
		m.Name, m.PeerURLs = defaultName, s.self().PeerURLs
		m.Now = func() time.Time { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC) }
		return m
	}
	saved := []string{saveAs(t, d, o.BackupDir, 2090, defaultName)}
	var version int64
	for _, year := range []int{2050, 1990} {
		must.Get(Rebuild(t.Context(), machineIn(d, year), o))(t)
		version = putEmbedded(t, d)
		saved = append(saved, saveAs(t, d, o.BackupDir, year, defaultName))
	}
	o.DryRun = true
	// The record in the directory proves that both earlier clusters were replaced.
	plan := must.Get(Rebuild(t.Context(), machineIn(d, 2027), o))(t)
	if plan.Chosen.Path != d.Root || len(plan.PassedOver.Replaced) != 2 {
		t.Errorf("with the directory, it takes %v, and passes over %+v", plan.Chosen, plan.PassedOver)
	}

	wiped := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	o.DryRun = false
	for _, o.Use = range []string{"", "snapshot"} {
		_, err := Rebuild(t.Context(), machineIn(wiped, 2027), o)
		for _, path := range saved {
			if ruleOf(err) != ruleUndecided || !strings.Contains(err.Error(), "--use "+path) {
				t.Fatalf("--use %q does not offer %s: %v", o.Use, path, err)
			}
		}
	}
	o.Use = saved[2]
	must.Get(Rebuild(t.Context(), machineIn(wiped, 2027), o))(t)
	if got := putEmbedded(t, wiped); got != version+1 {
		t.Errorf("the key has version %d after %d", got, version)
	}
	// The choice is recorded, also across a further rebuild.
	o.Use = ""
	for year := range 2 {
		must.Get(Rebuild(t.Context(), machineIn(wiped, 2028+year), o))(t)
		putEmbedded(t, wiped)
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
