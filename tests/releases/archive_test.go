package releases

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// period is an item in the output of backup list.
type period struct {
	Origin, Predecessor, Position string
	From, To                      time.Time
	Snapshots                     int
	Encrypted, Fork               bool
	AfterGap                      bool `json:"after_gap"`
}

func (f *archiveFolder) periods(t *testing.T, program string) []period {
	t.Helper()
	var out struct{ Periods []period }
	must.OK(t, json.Unmarshal([]byte(run(t, program, f.command("list", "")...)), &out))
	for i, p := range out.Periods {
		out.Periods[i].From, out.Periods[i].To = p.From.UTC(), p.To.UTC()
	}
	return out.Periods
}

// verifiedRevision returns the highest revision in the output of backup verify.
func verifiedRevision(t *testing.T, output string) (revision int64) {
	t.Helper()
	var out struct{ Verified []struct{ Revision int64 } }
	must.OK(t, json.Unmarshal([]byte(output), &out))
	for _, v := range out.Verified {
		revision = max(revision, v.Revision)
	}
	return revision
}

// wantVerified checks that a program verifies the archive up to a state.
func (f *archiveFolder) wantVerified(t *testing.T, program string, want archivedState, key string, flags ...string) {
	t.Helper()
	if got := verifiedRevision(t, run(t, program, f.command("verify", key, flags...)...)); got != want.Revision {
		t.Fatalf("verified up to revision %d, want %d", got, want.Revision)
	}
}

// wantRestored checks the member that the current release restores with a key.
func (f *archiveFolder) wantRestored(t *testing.T, want archivedState, key string, flags ...string) {
	t.Helper()
	m := restored(t, snapshotOf(t, f.command("restore", key, flags...)...))
	m.Restart(t)
	wantSame(t, stateOf(t, m).Contents, want.Contents)
	m.Kill()
}

// Each part begins with the archive that the one before it has left.
func TestOldArchives(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.4.0") {
		for _, kind := range archiveKinds {
			t.Run(r.number+"/"+kind.name, func(t *testing.T) {
				t.Parallel()
				f, want := r.storedArchive(t, kind)
				f.reads(t, want)
				upgraded := f.continues(t, r, want)
				if r == previous {
					t.Run("way back", func(t *testing.T) { f.wantVerified(t, r.program(t), upgraded, allKeys) })
				}
				f.comesBack(t, upgraded)
			})
		}
	}
}

// reads lists, verifies and restores the archive. Each state needs only the key of its own time.
func (f *archiveFolder) reads(t *testing.T, want archiveAnswers) {
	current := cluster.Program(t)
	if got := f.periods(t, current); len(got) != 1 || !slices.Equal(got, want.Periods) {
		t.Errorf("the periods are %+v, want %+v", got, want.Periods)
	}
	f.wantVerified(t, current, want.Last, allKeys)
	f.wantVerified(t, current, want.Last, f.lastKey, "--latest")
	f.wantRestored(t, want.Last, f.lastKey)
	f.wantRestored(t, want.First, f.firstKey, fmt.Sprint("--rev=", want.First.Revision))
	for _, key := range []string{"", f.firstKey} {
		if key == f.lastKey {
			continue
		}
		r := cluster.Run(t, limit, f.command("restore", key, "--to-snapshot", filepath.Join(t.TempDir(), snapshotFile))...)
		if r.Code == 0 || !strings.Contains(r.Stderr, "is encrypted") {
			t.Errorf("a restore with the key %q: %+v", key, r)
		}
	}
}

// continues upgrades the member, which must extend the period. It returns the new state.
func (f *archiveFolder) continues(t *testing.T, r *release, before archiveAnswers) archivedState {
	current := cluster.Program(t)
	f.member.Use(current, append(f.writing(t, f.lastKey), r.hold())...)
	f.member.Restart(t)
	state := f.archivePut(t, f.member, current, "after the upgrade")
	f.member.Stop()
	if got := f.periods(t, current); len(got) != 1 || !got[0].From.Equal(before.Periods[0].From) {
		t.Errorf("the periods %+v do not continue %+v", got, before.Periods)
	}
	f.wantVerified(t, current, state, allKeys)
	return state
}

// comesBack starts a member without data, which restores the archive by itself and writes to it.
func (f *archiveFolder) comesBack(t *testing.T, want archivedState) {
	flags := append(f.writing(t, f.lastKey), "--backup-restore")
	if f.lastKey != "" {
		flags = append(flags, "--backup-identity-file", filepath.Join(f.dir, f.lastKey))
	}
	must.OK(t, os.RemoveAll(f.member.Dir))
	current := cluster.Program(t)
	f.member.Use(current, flags...)
	f.member.Restart(t)
	wantSame(t, stateOf(t, f.member).Contents, want.Contents)
	f.archivePut(t, f.member, current, "after the restore")
	if got := f.periods(t, current); len(got) != 2 || got[1].Predecessor != got[0].Origin && got[0].Predecessor != got[1].Origin {
		t.Errorf("the periods are %+v, want one with its successor", got)
	}
}
