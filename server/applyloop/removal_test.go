package applyloop

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
)

// usualFacts returns the facts of a large store whose removal has no reason to wait.
func usualFacts() removalFacts {
	return removalFacts{limits: pace.DefaultLimits(), step: 50, used: manyHeld, removing: true, settled: true, now: time.Unix(1, 0)}
}

func TestRowsAndReason(t *testing.T) {
	type facts = *removalFacts
	for name, x := range map[string]struct {
		rows   int
		why    reason
		change func(facts)
	}{
		"usual":                 {50, proceeds, func(facts) {}},
		"index beside a read":   {50, proceeds, func(f facts) { f.removing, f.Held = false, manyHeld }},
		"long read":             {0, longRead, func(f facts) { f.Held = manyHeld }},
		"long read, full disk":  {0, longRead, func(f facts) { f.Held, f.reserve = manyHeld, true }},
		"small copy":            {50, proceeds, func(f facts) { f.Copied = manyHeld - 1 }},
		"large copy":            {0, defragmenting, func(f facts) { f.Copied = manyHeld }},
		"copy behind, awaited":  {0, defragmenting, func(f facts) { f.CopyBehind, f.awaited = true, true }},
		"catch-up":              {0, catchingUp, func(f facts) { f.behind = true }},
		"catch-up, small store": {50, proceeds, func(f facts) { f.behind, f.used = true, manyHeld-1 }},
		"catch-up, full disk":   {50, proceeds, func(f facts) { f.behind, f.reserve = true, true }},
		"slow WAL":              {0, slowWAL, func(f facts) { f.pause = 1 }},
		"slow WAL, next waits":  {50, proceeds, func(f facts) { f.pause, f.next = 1, true }},
		"unchecked, awaited":    {0, unchecked, func(f facts) { f.Unchecked, f.awaited = true, true }},
		"rest of a commit":      {14, proceeds, func(f facts) { f.Queued = 50 }},
		"full commit":           {0, commitFull, func(f facts) { f.Queued = 64 }},
		"five steps":            {0, commitFull, func(f facts) { f.step, f.Queued = 2, 10 }},
	} {
		f := usualFacts()
		x.change(&f)
		if rows, why, _ := decideRemoval(f, removalState{}); rows != x.rows || why != x.why {
			t.Errorf("%s: %d rows for reason %d, want %d for %d", name, rows, why, x.rows, x.why)
		}
	}
}

// The steps through the index take a tenth of the time, unless they are slow or the next compaction waits.
func TestRestAfterIndexStep(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct {
		took, later                    time.Duration
		next, removing, crowded, rests bool
	}{
		{took: ms, later: 8 * ms, rests: true},
		{took: ms, later: 9 * ms},
		{took: time.Minute, later: maxIndexRest - 1, rests: true},
		{took: time.Minute, later: maxIndexRest},
		{took: ms, next: true},
		{took: ms, removing: true},
		{took: ms, crowded: true},
	} {
		f := usualFacts()
		state := removalState{rested: endOfRest(f.now.Add(-x.took), f.now)}
		f.now, f.next, f.removing = f.now.Add(x.later), x.next, x.removing
		if x.crowded {
			f.quota, f.used = 1<<30, 1<<30
		}
		if rows, why, _ := decideRemoval(f, state); (rows == 0) != x.rests || why != proceeds {
			t.Errorf("%+v: %d rows for reason %d", x, rows, why)
		}
	}
}

// A batch is overdue when it has been full for fullBatchDelay without a break.
func TestFullBatchIsOverdue(t *testing.T) {
	f, state := usualFacts(), removalState{}
	for i, queued := range []int{64, 64, 0, 64, 64, 64, 0} {
		f.Queued, f.now = queued, f.now.Add(fullBatchDelay/2)
		if _, _, state = decideRemoval(f, state); state.overdue != (i == 5) {
			t.Errorf("step %d: overdue is %t", i, state.overdue)
		}
	}
}

// The speed follows the commits, and outlasts a pause. The next compaction starts slowly again.
func TestRowsPerCommit(t *testing.T) {
	f, state, rows := usualFacts(), removalState{}, 0
	f.step = 1000
	for i, x := range []struct{ rows, commits, ended, want int }{
		{0, 0, 0, 64}, {64, 1, 0, 128}, {64, 1, 0, 128}, {3, 1, 0, 128}, {0, 1, 1, 64}, {64, 4, 1, 16}, {0, 1, 2, 16}, {16, 1, 2, 32},
	} {
		f.Last = backend.RemovalBatch{Rows: x.rows, Commits: x.commits, Compactions: x.ended}
		if rows, _, state = decideRemoval(f, state); rows != x.want {
			t.Errorf("batch %d: %d rows, want %d", i, rows, x.want)
		}
	}
}

// Whatever happens, a removal ends if commits finish, and if its rivals end, a caller waits, or the data grow.
func TestRemovalAlwaysEnds(t *testing.T) {
	for seed := range uint64(600) {
		rng := rand.New(rand.NewPCG(seed, 0))
		rarely := func() bool { return rng.IntN(4) == 0 }
		f, state := usualFacts(), removalState{}
		f.step, f.quota = 1+rng.IntN(100), rng.Int64N(5)*manyHeld
		for round, left := 0, 500; left > 0; round++ {
			f.now, f.pause = f.now.Add(100*time.Millisecond), 0
			f.Held, f.Copied = manyHeld, rng.Int64N(2*manyHeld)
			f.behind, f.reserve, f.next, f.CopyBehind, f.Unchecked = rarely(), rarely(), rarely(), rarely(), rarely()
			switch {
			case round < 20:
				f.Held = rng.Int64N(2 * manyHeld)
			case seed%3 == 0:
				f.Held, f.Copied, f.behind = 0, 0, false
			case seed%3 == 1:
				f.awaited = true
			default:
				f.used += manyHeld / 100
			}
			if f.Queued > 0 && rarely() {
				f.pause = time.Duration(rng.Int64N(int64(time.Second)))
				f.Last = backend.RemovalBatch{Rows: f.Queued, Commits: 1 + rng.IntN(3), TotalTime: f.Last.TotalTime + f.pause}
				f.Queued = 0
			}
			rows, why, next := decideRemoval(f, state)
			explained := explanations[why].because != "" && explanations[why].advice != ""
			if round > 20_000 || rows < 0 || rows > f.step || explained != (rows == 0) || rows > 0 && (f.Unchecked || f.CopyBehind) {
				t.Fatalf("seed %d, round %d: %d of %d rows for reason %d; %+v, %+v", seed, round, rows, left, why, f, state)
			}
			left, f.Queued, state = left-rows, f.Queued+rows, next
		}
	}
}

func TestWhenRemovalsArePostponed(t *testing.T) {
	const done = -1 // in place of held: no compaction is left
	type step struct {
		held, used int64
		waiters    int32
		want       bool
	}
	for name, x := range map[string]struct {
		quota int64
		steps []step
	}{
		"short reads":       {-1, []step{{manyHeld - 1, 100, 0, false}}},
		"until a read ends": {-1, []step{{manyHeld, 100, 0, true}, {0, 150, 0, false}}},
		"somebody waits":    {-1, []step{{manyHeld, 100, 1, false}, {manyHeld, 100, 0, true}}},
		"near the quota":    {225, []step{{manyHeld, 100, 0, true}, {manyHeld, 149, 0, true}, {manyHeld, 150, 0, false}}},
		"until the data have doubled, over several reads, once for each removal": {1000, []step{
			{manyHeld, 100, 0, true}, {0, 150, 0, false}, {manyHeld, 199, 0, true}, {manyHeld, 200, 0, false},
			{0, 100, 0, false}, {manyHeld, 100, 0, false}, {done, 100, 0, false}, {manyHeld, 100, 0, true},
		}},
	} {
		var state removalState
		for i, s := range x.steps {
			f, why := usualFacts(), proceeds
			f.quota, f.Held, f.used, f.awaited = x.quota, s.held, s.used, s.waiters > 0
			f.idle, f.removing = s.held == done, s.held != done
			if _, why, state = decideRemoval(f, state); (why == longRead) != s.want {
				t.Errorf("%s, step %d: want %v", name, i, s.want)
			}
		}
	}
}

// A committer whose next batch is filled during each commit removes rows for half of the time if the WAL is delayed,
// and for all of it otherwise.
func TestShareOfRemovals(t *testing.T) {
	const commit, commits = 100 * time.Millisecond, 600
	for flush, want := range map[time.Duration]int{time.Millisecond: commits, time.Second: commits / 2} {
		synctest.Test(t, func(t *testing.T) {
			pacer := new(pace.Pacer)
			pacer.Flushed(time.Millisecond)
			f, state, job, why := usualFacts(), removalState{}, pacer.Job(), proceeds
			pausesAfter := func(worked time.Duration) bool {
				if f.now, f.pause = time.Now(), 0; worked > 0 {
					f.Last.TotalTime, f.pause = f.Last.TotalTime+worked, job.Worked(worked)
				}
				_, why, state = decideRemoval(f, state)
				return why == slowWAL
			}
			removing := 0
			var sealed, active bool // these batches have removals
			for range commits {
				fills := !pausesAfter(0)
				sealed, active = active || fills, fills
				<-time.After(commit)
				pacer.Flushed(flush)
				if sealed {
					removing++
					pausesAfter(commit)
				}
			}
			if removing < want || removing > want+2 {
				t.Errorf("beside flushes of %v, %d of %d commits removed rows", flush, removing, commits)
			}
		})
	}
}
