package splitbrain

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// duplicateAt returns the answer of a process with the id of member 1 on a machine.
func duplicateAt(machine uint64, disk, phase string) answer {
	c := infoOf(1, disk, phase)
	c.Process, c.PeerUrls = 100+machine, []string{urlOf(machine)}
	return answer{URL: urlOf(machine), Known: true, Info: c}
}

func TestWhichTwinIsTheCopy(t *testing.T) {
	at := func(machine uint64, answers ...answer) facts {
		return facts{self: duplicateAt(machine, "good", "starting").Info, dir: "dir", answers: answers}
	}
	with := func(f facts, change func(*facts)) facts {
		f.self = proto.CloneOf(f.self)
		change(&f)
		return f
	}
	quarantined := duplicateAt(1, "good", "quarantined")
	quarantined.Info.Copy = true
	moved := answerOf(2, "good", "led", true) // it knows that member 1 has moved to machine 4
	moved.Info.Changes++
	moved.Info.Members[0].PeerURLs = []string{urlOf(4)}
	silent := answer{URL: urlOf(4), Known: true, Err: errors.New("down")}
	sameFlags := duplicateAt(1, "good", "led")
	sameFlags.Info.Process++
	undecided := duplicateAt(1, "good", "leaderless")
	undecided.Info.Process++
	refounded := duplicateAt(1, "good", "led")
	refounded.Info.Origin++
	for name, x := range map[string]struct {
		f        facts
		original uint64
	}{
		"clone":                           {at(4, duplicateAt(1, "good", "led")), 1},
		"both have just started":          {at(4, duplicateAt(1, "good", "starting")), 1},
		"the original has forked":         {at(4, duplicateAt(1, "forked", "led")), 1},
		"clone that serves":               {with(at(4, duplicateAt(1, "good", "starting")), func(f *facts) { f.self.Served, f.self.Leader = true, 1 }), 1},
		"clone with the same flags":       {at(1, sameFlags), 1},
		"the address leads to both":       {at(1, undecided), 0},
		"moved as the operator has said":  {with(at(4), func(f *facts) { f.copyOf, f.presumed = urlOf(4), true }), 0},
		"copy at the original's address":  {with(at(1), func(f *facts) { f.copyOf = urlOf(1) }), 1},
		"met before":                      {with(at(4), func(f *facts) { f.copyOf = urlOf(1) }), 1},
		"original beside its clone":       {at(1, duplicateAt(4, "good", "starting")), 0},
		"the clone has taken its place":   {at(1, moved, duplicateAt(4, "good", "led")), 4},
		"the moved member is down":        {at(1, moved, silent), 0},
		"the chosen duplicate is down":    {with(at(1, moved, silent), func(f *facts) { f.duplicates = []duplicate{{URLs: []string{urlOf(4)}}} }), 4},
		"a copy at the stored address":    {at(4, quarantined), 0},
		"wiped machine at the address":    {at(4, duplicateAt(1, "wiped", "starting")), 0},
		"other origin at the address":     {at(4, refounded), 0},
		"members swap their addresses":    {at(2, answer{URL: urlOf(1), Known: true, Info: infoOf(2, "good", "led")}), 0},
		"lone member":                     {with(at(4, duplicateAt(1, "sole copy", "led")), func(f *facts) { f.self.Members, f.self.Changes = listOf(1), 0 }), 0},
		"clone from before it was joined": {with(at(4, duplicateAt(1, "good", "led")), func(f *facts) { f.self.Members, f.self.Changes = listOf(1), 0 }), 1},
	} {
		want := ""
		if x.original != 0 {
			want = urlOf(x.original)
		}
		if d := decide(x.f); d.original != want || want != "" && (d.verdict != Quarantine || !strings.Contains(d.reason.text, want)) {
			t.Errorf("%s: %+v, want the original %q", name, d, want)
		}
	}
}

func TestTwinsAreBounded(t *testing.T) {
	f := factsOf(1, "good", "led")
	for machine := range uint64(2 * maxDuplicates) {
		f.answers = []answer{duplicateAt(10+machine, "good", "quarantined")}
		var answering int
		if f.duplicates, answering = f.updateDuplicates(time.Now()); answering != 1 || f.duplicates[0].URLs[0] != urlOf(10+machine) {
			t.Fatalf("%d answer, of %v", answering, f.duplicates)
		}
	}
	if len(f.duplicates) != maxDuplicates {
		t.Errorf("%d duplicates", len(f.duplicates))
	}
}

// slowDisk renames no file until its channel is closed.
type slowDisk struct {
	vfs.FS
	ready chan struct{}
}

func (d slowDisk) Rename(from, to string) error {
	<-d.ready
	return d.FS.Rename(from, to)
}

func TestTwinIsStoredBeforeItIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := slowDisk{simfs.NewMem(), make(chan struct{})}
		det, err := New(Options{
			FS: disk, Dir: "/", Logger: zaptest.NewLogger(t),
			Self: func() *peerInfo { return infoOf(1, "good", "led") }, Found: func(map[uint64][]string) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = det.conclude([]answer{duplicateAt(4, "good", "quarantined")}) }() // an error leaves no duplicate
		if synctest.Wait(); len(det.Copies()) != 0 {
			t.Errorf("reported before it is stored: %v", det.Copies())
		}
		close(disk.ready)
		synctest.Wait()
		if r, err := load(disk, "/"); len(r.Duplicates) != 1 || len(det.Copies()) != 1 {
			t.Errorf("stored: %v, %v; reported: %v", r.Duplicates, err, det.Copies())
		}
	})
}

func TestPackageCommentHasTheRulesInOrder(t *testing.T) {
	page, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	rest := string(page)
	for _, r := range rules {
		var found bool
		if _, rest, found = strings.Cut(rest, "\n//   - "+r.name+":"); !found {
			t.Fatalf("no item for the rule %q at its place", r.name)
		}
	}
}
