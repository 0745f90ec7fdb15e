package splitbrain

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// restarted returns a Detector that has followed any order in files and has seen some answers, and its choice without
// an outcome, or nil.
func restarted(t *testing.T, files vfs.FS, archive string, answers ...answer) (*Detector, *Choice) {
	det := must.Get(New(Options{
		FS: files, Dir: "/", Archive: archive, Logger: zaptest.NewLogger(t),
		Self: func() *peerInfo { return infoOf(1, "good", "starting") }, Chosen: func() {},
	}))(t)
	det.applyOverrule()
	det.reviewChoice(answers)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return det, det.AwaitChoice(ctx)
}

// conflictFrom returns the answer of a cluster that was restored from an origin.
func conflictFrom(parent uint64) *answer {
	a := answerOf(4, "successor", "led", true)
	a.Info.Predecessor.Origin = parent
	return &a
}

func TestOnlyAnOrderAgainstASuccessorIsAChoice(t *testing.T) {
	for name, x := range map[string]struct {
		rec     record
		archive string
		want    bool
	}{
		"successor":           {record{Conflict: conflictFrom(70)}, "/archive", true},
		"no archive":          {record{Conflict: conflictFrom(70)}, "", false},
		"restored from other": {record{Conflict: conflictFrom(5)}, "/archive", false},
		"clone":               {record{Conflict: conflictFrom(70), Original: "http://m1"}, "/archive", false},
		"missing entries":     {record{Floor: 9}, "/archive", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			files := simfs.NewMem()
			must.OK(t, store(files, "/", x.rec))
			must.Get(Overrule(files, "/"))(t)
			if _, c := restarted(t, files, x.archive); (c != nil) != x.want {
				t.Errorf("%s: got the choice %+v", name, c)
			}
			if names := strings.Join(must.Get(files.List("/"))(t), " "); names != recordFile {
				t.Errorf("%s: the directory has %s", name, names)
			}
		})
	}
}

func TestChoiceOutlastsRestartsUntilItIsSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := simfs.NewMem()
		must.OK(t, store(files, "/", record{Conflict: conflictFrom(70)}))
		must.Get(Overrule(files, "/"))(t)
		want := Choice{Successor: 84, UnixMs: time.Now().UnixMilli(), Archive: "/archive"}
		time.Sleep(time.Hour)
		restarted(t, files, want.Archive)
		det, c := restarted(t, files, want.Archive)
		if c == nil || *c != want {
			t.Fatalf("got %+v, want %+v", c, want)
		}
		det.Settle(c, Outcome{Declined: "why"})
		det.save()
		if _, c := restarted(t, files, want.Archive); c != nil {
			t.Errorf("got %+v again", c)
		}
		if last, conflict, err := ReadChoice(files, "/"); err != nil || conflict != 0 || last.Outcome.Declined != "why" {
			t.Errorf("got %+v, %d, %v", last, conflict, err)
		}
	})
}

func TestNoChoiceWhileTheSuccessorHasALeader(t *testing.T) {
	for _, phase := range []string{"led", "leaderless", "quarantined"} {
		synctest.Test(t, func(t *testing.T) {
			files := simfs.NewMem()
			must.OK(t, store(files, "/", record{Conflict: conflictFrom(70)}))
			must.Get(Overrule(files, "/"))(t)
			det, c := restarted(t, files, "/archive", answer{URL: "silent"}, answerOf(2, "good", "led", true), answerOf(4, "successor", phase, true))
			if (c == nil) != (phase == "led") {
				t.Errorf("%s: got the choice %+v", phase, c)
			}
			det.reviewChoice([]answer{answerOf(4, "successor", "led", true)}) // the choice is not in the archive yet
			det.save()
			if det, c := restarted(t, files, "/archive"); c != nil || !det.choice.Load().Outcome.Serves {
				t.Errorf("%s: got the choice %+v after the successor has served", phase, det.choice.Load())
			}
		})
	}
}

func TestOriginHasTheDigitsOfAPosition(t *testing.T) {
	if text := describe(infoOf(1, "good", "led")); !strings.Contains(text, "origin 0000000000000046") {
		t.Error(text)
	}
}
