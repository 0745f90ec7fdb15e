package offline

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/recovery/sessions"
)

const (
	firstKept  = "/var/lib/coordd/member.before-rebuild-20270102T073000Z"
	secondKept = "/var/lib/coordd/member.before-rebuild-20270102T074500Z"
)

// afterLostQuorum returns the plan of the survivor among five voters with an archive and a shared --backup-dir.
func afterLostQuorum() *rebuild.Plan {
	keys := lineage.Profile{
		Contents: &peerpb.Contents{Keys: 1_234_567, FirstWriteMs: 1e12, LastWriteMs: 2e12},
	}
	own := &rebuild.Source{Kind: rebuild.Directory, Path: "/var/lib/coordd", Revision: 48211}
	own.Description = rebuild.Description{
		Relation: "data of coordd-1, up to entry 12345678 of term 12, the newest",
		Contents: keys.String(),
	}
	var others []string
	for _, n := range []string{"2", "3", "4", "5"} {
		others = append(others, "coordd-"+n+" (https://10.100.20.1"+n+":2380)")
	}
	return &rebuild.Plan{
		Outcome:  rebuild.Planned,
		Name:     "coordd-1",
		DataDir:  own.Path,
		PeerURLs: []string{"https://10.100.20.11:2380"},
		Sources: []*rebuild.Source{{
			Kind: rebuild.Snapshot,
			Path: "/backup/snapshots/coordd-1-cdf818194e3a8c32-20261223T060000Z-48211.db",
			Description: rebuild.Description{
				Relation: "data of coordd-1, coordd-2, coordd-3 and 2 more, up to entry 12345000 of term 12, " +
					"superseded by the directory",
				Contents:   keys.String(),
				Superseded: true,
				Rank:       "superseded by the directory",
			},
		}, own, {
			Kind: rebuild.Archive,
			Path: "s3://backups/production",
			Description: rebuild.Description{
				Relation:   "up to entry 12345670, superseded by the directory",
				Contents:   lineage.Profile{Founded: time.UnixMilli(1e12), Written: time.UnixMilli(2e12)}.String(),
				Superseded: true,
				Rank:       "superseded by the directory",
			},
		}},
		Chosen:     own,
		Losses:     rebuild.Losses{Unseen: others},
		Kept:       []string{firstKept},
		Replaced:   firstKept,
		PassedOver: rebuild.PassedOver{Neighbours: []string{"/backup/snapshots/staging.db"}},
		Others:     others,
		Voters:     5,
	}
}

func printed(p *rebuild.Plan) string {
	flags := &rebuildFlags{options: rebuild.Options{Archive: new(archive.Archive)}}
	flags.dryRun = p.Outcome == rebuild.Planned
	w := new(cli.Lines)
	(&rebuildView{flags: flags}).of(p, nil).Simple(w)
	return w.String()
}

func TestPlanAndResultFitOneScreen(t *testing.T) {
	result := afterLostQuorum()
	result.Outcome = rebuild.Done
	result.Sessions = &sessions.Report{Ended: 1000}
	for p, wanted := range map[*rebuild.Plan][]string{
		afterLostQuorum(): {
			"directory  /var/lib/coordd", "snapshot   /backup", "archive    s3:", "Take the directory /var/lib/coordd",
			"were not seen", "coordd-5", "second holder", "(in a script: --yes --on coordd-1).\n",
		},
		result: {"\nRebuilt /var/lib/coordd from the directory /var/lib/coordd, with the keys of revision 48211.\n", "Next:"},
	} {
		text := printed(p)
		lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
		if len(lines) > 20 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > 100 }) {
			t.Errorf("this exceeds 20 lines of 100 columns:\n%s", text)
		}
		rest := text
		for _, want := range wanted {
			var found bool
			if _, rest, found = strings.Cut(rest, want); !found {
				t.Fatalf("%q is missing, or out of order:\n%s", want, text)
			}
		}
	}
}

// The snapshot of an abandoned rebuild lists no other member.
func TestPlanFromSnapshotPointsToOtherMachines(t *testing.T) {
	p := afterLostQuorum()
	p.Unseen = nil
	p.Chosen.Kind = rebuild.Snapshot
	if text := printed(p); !strings.Contains(text, "may have a newer snapshot") {
		t.Errorf("got:\n%s", text)
	}
}

func TestUnseenMembersArePrintedOnce(t *testing.T) {
	view := rebuildView{flags: new(rebuildFlags)}
	w := new(cli.Lines)
	p := afterLostQuorum()
	p.Unseen = []string{"all other members"}
	view.of(p, nil).Simple(w)
	p.Unseen = p.Others
	p.Outcome = rebuild.Done
	view.of(p, nil).Simple(w)
	if text := w.String(); strings.Count(text, "were not seen") != 1 {
		t.Errorf("got:\n%s", text)
	}
}

func TestPlanSaysWhyItHasNoOrder(t *testing.T) {
	for _, unlikeStart := range []bool{false, true} {
		flags := &rebuildFlags{unlikeStart: unlikeStart}
		flags.dryRun = true
		w := new(cli.Lines)
		(&rebuildView{flags: flags}).of(afterLostQuorum(), nil).Simple(w)
		if text := w.String(); strings.Contains(text, "There is no order") != unlikeStart {
			t.Errorf("with unlikeStart %t:\n%s", unlikeStart, text)
		}
	}
}

func TestSecondRebuildNamesTheFilesFromBeforeTheFirst(t *testing.T) {
	p := afterLostQuorum()
	p.Outcome = rebuild.Done
	p.Kept = []string{secondKept}
	p.Writes = []string{"some"}
	p.Sources = []*rebuild.Source{{Path: p.DataDir, Problem: "unused"}, {Path: firstKept}}
	for _, want := range []string{"for --undo in " + firstKept, "--from-snapshot " + firstKept} {
		if text := printed(p); !strings.Contains(text, want) {
			t.Errorf("%q is missing:\n%s", want, text)
		}
	}
	p.Replaced = ""
	if text := printed(p); strings.Contains(text, "--undo") || strings.Contains(text, "--from-snapshot") {
		t.Errorf("no member has run on this machine:\n%s", text)
	}
}
