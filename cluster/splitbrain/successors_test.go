package splitbrain

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/simfs"
)

func TestSuccessorsElsewhere(t *testing.T) {
	elsewhere := func(joined bool, parent uint64) answer {
		a := answerOf(4, "successor", "led", true)
		a.Joined, a.Info.Predecessor.Origin = joined, parent
		return a
	}
	noted, here, outlived := []Successor{{Origin: 84}}, []Successor{{Origin: 84, Here: true}}, []Successor{{Origin: 84, Here: true, Outlived: true}}
	chosen := factsOf(1, "good", "starting")
	chosen.overruled = []sideID{{Cluster: 84, Origin: 84}}
	for name, x := range map[string]struct {
		f          facts
		successors []Successor
		want       Verdict
		split      bool
	}{
		"--join leads there":             {f: factsOf(1, "good", "starting", elsewhere(true, 70)), want: Quarantine},
		"the same while it serves":       {f: factsOf(1, "good", "led", elsewhere(true, 70)), want: Serve, split: true},
		"outdated --initial-cluster":     {f: factsOf(1, "good", "starting", elsewhere(false, 70)), successors: noted, want: Serve},
		"restored from another cluster":  {f: factsOf(1, "good", "starting", elsewhere(true, 5)), want: Serve},
		"restored twice":                 {f: factsOf(1, "good", "starting", elsewhere(true, 5)), successors: noted, want: Quarantine},
		"staging in the archive":         {f: factsOf(1, "good", "starting"), successors: noted, want: Serve},
		"late disks":                     {f: factsOf(1, "good", "starting"), successors: here, want: Quarantine},
		"drill at the same addresses":    {f: factsOf(1, "good", "led"), successors: here, want: Serve, split: true},
		"an election beside that drill":  {f: factsOf(1, "good", "leaderless"), successors: here, want: Serve, split: true},
		"one member restarts beside it":  {f: factsOf(1, "good", "starting", answerOf(2, "good", "led", true)), successors: here, want: Serve, split: true},
		"all members restart beside it":  {f: factsOf(1, "good", "starting"), successors: outlived, want: Serve},
		"the alarm outlasts the restart": {f: factsOf(1, "good", "led"), successors: outlived, want: Serve, split: true},
		"overruled when it answered":     {f: chosen, successors: append(here, Successor{Origin: 83, Here: true}), want: Serve},
	} {
		if d := decide(x.f.withSuccessors(x.successors)); d.verdict != x.want || d.split.exists() != x.split {
			t.Errorf("%s: %+v, want verdict %d, alarm %t", name, d, x.want, x.split)
		}
	}
}

// A member waits for its archive only for a while. Once it is quarantined, it stays so without the archive.
func TestStartWithArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, late := simfs.NewMem(), []Successor{{Origin: 84, Here: true}}
		life := func(what string, answerAfter time.Duration, successors []Successor, admittedAfter time.Duration) {
			t.Helper()
			det, err := New(Options{
				FS: files, Dir: "/", Archive: "/archive", Tick: 100 * time.Millisecond, ElectionTimeout: time.Second, Logger: zaptest.NewLogger(t),
				Self: func() *peerInfo { return infoOf(1, "good", "starting") }, Settled: func() bool { return false }, Found: func(map[uint64][]string) {},
				Configured: func(context.Context) []Address { return nil },
				Ask: func(context.Context, Address, *peerpb.InfoRequest) (*peerInfo, error) {
					return nil, errors.New("refused")
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			defer time.AfterFunc(answerAfter, func() { det.Noted(successors) }).Stop()
			begin := time.Now()
			go func() { _ = det.Run(ctx) }() // an error keeps the member from being admitted
			select {
			case <-det.Admitted():
			case <-ctx.Done():
			}
			if took := time.Since(begin); took != admittedAfter {
				t.Errorf("%s: admitted after %v, want %v", what, took, admittedAfter)
			}
		}
		const never = time.Minute
		life("no successor", time.Second, nil, time.Second)
		life("the archive hangs", time.Hour, nil, archiveWait)
		life("a slow archive with a successor", 3*time.Second, late, never)
		life("it hangs again", time.Hour, nil, never)
		if _, err := Overrule(files, "/"); err != nil {
			t.Fatal(err)
		}
		life("overruled", time.Second, late, time.Second)
	})
}

func TestAlarmFromANoteAlone(t *testing.T) {
	serving := answerOf(4, "successor", "led", true)
	serving.Joined, serving.Info.Predecessor.Origin = true, 70
	here := []Successor{{Origin: 84, Here: true}}
	for name, x := range map[string]struct {
		f    facts
		want bool
	}{
		"a note":                             {factsOf(1, "good", "led").withSuccessors(here), true},
		"a note, and our side with an alarm": {factsOf(1, "good", "starting", alarmed(answerOf(2, "good", "led", true))).withSuccessors(here), true},
		"a successor that serves":            {factsOf(1, "good", "led", serving), false},
		"both":                               {factsOf(1, "good", "led", serving).withSuccessors(here), false},
	} {
		if d := decide(x.f); !d.split.exists() || x.f.onlyNoted(d) != x.want {
			t.Errorf("%s: %+v, want an alarm for which onlyNoted is %t", name, d, x.want)
		}
	}
}

func alarmed(a answer) answer {
	a.Info.Split = true
	return a
}
