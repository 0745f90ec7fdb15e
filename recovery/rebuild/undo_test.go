//go:build unix

package rebuild

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
)

// rebuiltToOneWrite returns a member that had three writes, and was then rebuilt from a copy with the first one.
func rebuiltToOneWrite(t *testing.T) datadir.Dir {
	d, _ := stoppedMember(t)
	early := filepath.Join(t.TempDir(), "early")
	must.OK(t, os.CopyFS(early, os.DirFS(d.Root)))
	putEmbedded(t, d)
	putEmbedded(t, d)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Use: early}))(t)
	return d
}

// Each start writes once, so the version of the key shows from which data a member comes.
func TestUndo(t *testing.T) {
	d := rebuiltToOneWrite(t)
	if got := putEmbedded(t, d); got != 2 {
		t.Fatalf("the version after the rebuild is %d", got)
	}
	undo := func(o Options, wantVersion int64) {
		t.Helper()
		before := must.Get(readDirectory(t.Context(), d))(t)
		before.close()
		o.Undo = true
		must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t)
		if got := putEmbedded(t, d); got != wantVersion {
			t.Fatalf("the version is %d, want %d", got, wantVersion)
		}
		after := must.Get(readDirectory(t.Context(), d))(t)
		after.close()
		if after.Revision <= before.Revision || !after.lineage().GaveUp(before.lineage()) {
			t.Errorf("the revision has gone from %d to %d, and the cluster is %+v", before.Revision, after.Revision, after.lineage())
		}
	}
	undo(Options{}, 4)
	if _, err := Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true}); ruleOf(err) != ruleRebuilt {
		t.Fatalf("a script repeats the command: got %v", err)
	}
	// The dates in the names decide nothing.
	for i, kept := range listKept(d) {
		must.OK(t, os.Rename(kept, filepath.Join(d.Root, layout.KeptPrefix+string(rune('z'-i)))))
	}
	undo(Options{Force: true}, 3)
}

func TestUndoBeforeTheFirstStart(t *testing.T) {
	d := rebuiltToOneWrite(t)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true}))(t)
	if got := putEmbedded(t, d); got != 4 {
		t.Errorf("the version is %d", got)
	}
}

func TestUndoWithoutKeptFiles(t *testing.T) {
	d, _ := stoppedMember(t)
	if _, err := Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true, Force: true}); ruleOf(err) != ruleNoData {
		t.Errorf("got %v", err)
	}
}

// Another machine has undone the rebuild, and its kept files lacked the last write.
func TestRejoinAfterAnUndoComparesTheKeptFiles(t *testing.T) {
	d := rebuiltToOneWrite(t)
	putEmbedded(t, d)
	m := machineAt(d, nil)
	must.OK(t, m.prepare())
	kept := must.Get(m.readKept(t.Context()))(t)
	present := must.Get(readDirectory(t.Context(), d))(t)
	closeAll(append(kept, present))
	last := kept[0].findLastWrite()
	for index, want := range map[uint64]Rule{last - 1: ruleLostWrites, last: ""} {
		cluster := rebuiltFrom(kept[0], index)
		cluster.Predecessor.Rebuild.GivenUp = []uint64{present.Origin}
		if _, err := Rejoin(t.Context(), machineAt(d, cluster), RejoinOptions{DryRun: true}); ruleOf(err) != want {
			t.Errorf("from entry %d of %d: got %v", index, last, err)
		}
	}
}

func TestRepeatedUndoWithOtherFlagsIsStillAnUndo(t *testing.T) {
	d := rebuiltToOneWrite(t)
	putEmbedded(t, d)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true}))(t)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true, Voters: 3}))(t)
	if got := putEmbedded(t, d); got != 4 {
		t.Errorf("the version is %d", got)
	}
}

// The operator has abandoned a rebuild to an early state, and has rebuilt another machine that lacks the last write.
func TestRejoinComparesTheFilesBehindAnUnusedResult(t *testing.T) {
	d := rebuiltToOneWrite(t)
	m := machineAt(d, nil)
	must.OK(t, m.prepare())
	kept := must.Get(m.readKept(t.Context()))(t)
	closeAll(kept)
	cluster := rebuiltFrom(kept[0], kept[0].findLastWrite()-1)
	if _, err := Rejoin(t.Context(), machineAt(d, cluster), RejoinOptions{DryRun: true}); ruleOf(err) != ruleLostWrites {
		t.Errorf("got %v", err)
	}

	// Their WAL still shows the write.
	must.OK(t, os.Remove(kept[0].data))
	if got := listKept(d); len(got) != 1 {
		t.Errorf("without the data file, the kept files are %q", got)
	}
}

func TestKeptFilesOfARemovedMemberDoNotMatter(t *testing.T) {
	for name, c := range map[string]struct {
		old, later *Source
		want       bool
	}{
		"replaced after damage": {dir(4, "1", unreadable), dir(1, "11"), true},
		"still a member":        {dir(2, "1", unreadable), dir(1, "11"), false},
		"added later":           {dir(4, "111", unreadable), dir(1, "11"), false},
		"another cluster":       {dir(4, "1", foreign), dir(1, "11"), false},
		"no intact witness":     {dir(4, "1"), dir(1, "11", damaged), false},
	} {
		if got := c.old.removedBefore(c.later); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
