package period

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/coordd/coordd/internal/test/testenv"
)

const day = 24 * time.Hour

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// job is a job whose runs succeed, unless fails is set.
type job struct {
	Caller
	took time.Duration
	last Record
	runs int

	fails bool
}

func (j *job) call(now time.Time) {
	if now.Before(j.last.Start.Add(j.took)) {
		return // the lock is held
	}
	if due, wait := j.Decide(j.last, now.Sub(j.last.Start) < j.last.Rest(), now); wait == 0 {
		j.last.Begin(Record{PeriodMs: j.Period.Milliseconds(), Due: due, Start: now, TookMs: j.took.Milliseconds()})
		if j.fails {
			j.last.Fail(errors.New("failed"))
		} else {
			j.last.Succeed()
		}
		j.runs++
	} else if j.Polls(j.last, now) {
		j.last.Polled = true
	}
}

// Each firing of cron causes one run, at any time of day, in any zone, and after a run by hand at any time.
func TestCron(t *testing.T) {
	testenv.SkipLong(t)
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for _, place := range []string{"UTC", "Europe/London", "America/St_Johns", "Asia/Kathmandu", "Australia/Lord_Howe", "Antarctica/Troll"} {
		zone, err := time.LoadLocation(place)
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			first := time.Date(2026, 1, 1, rng.IntN(24), []int{0, 30, 59}[rng.IntN(3)], 0, 0, zone)
			seed := rng.Uint64()
			for period, firing := range map[time.Duration]func(int) time.Time{
				time.Minute: func(i int) time.Time { return first.Add(time.Duration(i) * time.Minute) },
				time.Hour:   func(i int) time.Time { return first.Add(time.Duration(i) * time.Hour) },
				day:         func(i int) time.Time { return first.AddDate(0, 0, i) },
				30 * day:    func(i int) time.Time { return first.AddDate(0, i, 0) },
			} {
				rng := rand.New(rand.NewPCG(seed, uint64(period))) // the order of a map is random
				j := job{Caller: Caller{Period: period}}
				j.call(first.Add(-4*time.Second - time.Duration(rng.Int64N(int64(2*period)))))
				for i := range 370 {
					var skews []time.Duration // of the hosts that are up
					for range 1 + rng.IntN(3) {
						skews = append(skews, time.Duration(rng.IntN(7000)-3500)*time.Millisecond)
					}
					slices.Sort(skews)
					j.runs = 0
					for _, skew := range skews {
						j.call(firing(i).Add(skew))
					}
					if j.runs > 1 || j.runs == 0 && i > 0 { // the run by hand may replace the first
						t.Fatalf("once per %v: %d runs at firing %d, %v, after %+v", period, j.runs, i, firing(i), j.last)
					}
				}
			}
		}
	}
}

// Repetitions by hand cost no night its run, also if an earlier run by hand has set the rhythm.
func TestRepetitionKeepsTheNextRun(t *testing.T) {
	for first := 25 * time.Hour; first < 2*day; first += time.Hour {
		for at := 10 * time.Minute; at < 21*time.Hour; at += 10 * time.Minute {
			j := job{Caller: Caller{Period: day}}
			want := func(when time.Duration, fails bool, runs int) {
				t.Helper()
				j.fails, j.runs = fails, 0
				j.call(epoch.Add(when))
				j.call(epoch.Add(when + time.Minute))
				if j.runs != runs {
					t.Fatalf("first run at -%v, repeated at %v: %d runs at %v, after %+v", first, at, j.runs, when, j.last)
				}
			}
			want(-first, false, 1)
			want(0, true, 2)
			want(at/2, true, 2)
			want(at, false, 1)
			for night := day; night < 4*day; night += day {
				want(night, false, 1)
			}
		}
	}
}

func TestPause(t *testing.T) {
	for _, c := range []struct {
		period  time.Duration
		crashes int
		want    time.Duration
	}{{day, 1, 10 * time.Second}, {time.Second, 3, 40 * time.Second}, {time.Second, 1 << 30, longPause}, {day, 100, 3 * time.Hour}} {
		caller := Caller{Period: c.period, Loops: true, TTL: 10 * time.Second}
		last := Record{State: Abandoned, Crashes: c.crashes, PeriodMs: c.period.Milliseconds(), Due: epoch, Start: epoch}
		for at, pauses := range map[time.Duration]bool{0: true, c.want - time.Millisecond: true, c.want: false, -day: false} {
			if _, wait := caller.Decide(last, false, epoch.Add(at)); wait > 0 != pauses {
				t.Errorf("%+v: at %v, it waits for %v", c, at, wait)
			}
		}
		caller.Loops = false
		if _, wait := caller.Decide(last, false, epoch); wait != 0 {
			t.Errorf("%+v: a caller from cron waits for %v", c, wait)
		}
	}
}

func TestFrequentCallers(t *testing.T) {
	for _, step := range []time.Duration{time.Minute, 5 * time.Minute, 7 * time.Minute, 30 * time.Minute} {
		for _, took := range []time.Duration{0, 20 * time.Minute, 53 * time.Minute} {
			j := job{Caller: Caller{Period: time.Hour}, took: took}
			for at := time.Duration(0); at < 1000*time.Hour; at += step {
				j.call(epoch.Add(at))
			}
			if j.runs < 1000 || j.runs > 1001 {
				t.Errorf("calls every %v, runs of %v: %d runs in 1000 hours", step, took, j.runs)
			}
		}
	}
}

func TestDecide(t *testing.T) {
	const h, year = time.Hour, 365 * day
	daily, loop := Caller{Period: day}, Caller{Period: day, Loops: true}
	for _, c := range []struct {
		name           string
		caller         Caller
		state          State
		resting        bool
		now, due, wait time.Duration // the last run was due at 0, and started at -1h
	}{
		{"too early", daily, Succeeded, false, 20 * h, 0, 4 * h},
		{"early", daily, Succeeded, false, 22 * h, 22 * h, 0},
		{"early loop", loop, Succeeded, false, 22 * h, 0, 2 * h},
		{"late", daily, Succeeded, false, 34 * h, day, 0},
		{"missed periods", daily, Succeeded, false, 100 * h, 100 * h, 0},
		{"failed", daily, Failed, true, h, 0, 0},
		{"failed loop", loop, Failed, false, h, 0, h},
		{"crashed", loop, Started, false, h, 0, 0},
		{"shorter period", Caller{Period: time.Minute}, Succeeded, true, time.Minute - h, time.Minute - h, 0},
		{"longer period", Caller{Period: 2 * day}, Succeeded, false, day, 0, 23 * h},
		{"clock ahead", daily, Succeeded, true, year, 0, 3 * h},
		{"clock behind", daily, Succeeded, true, -year, 0, 3 * h},
		{"clock behind, rested", daily, Succeeded, false, -year, -year, 0},
		{"clock behind, failed", loop, Failed, false, -year, -year, 0},
	} {
		last := Record{State: c.state, PeriodMs: day.Milliseconds(), Due: epoch, Start: epoch.Add(-h)}
		due, wait := c.caller.Decide(last, c.resting, epoch.Add(c.now))
		if wait != c.wait || wait == 0 && due.Sub(epoch) != c.due {
			t.Errorf("%s: due at %v, wait %v", c.name, due.Sub(epoch), wait)
		}
	}
}

func TestParse(t *testing.T) {
	const record = `{"state":"failed","period_ms":1000,"start":"2026-01-01T00:00:00Z","new":1}`
	for _, value := range []string{record, "", "null", "{}", "17", record + strings.Repeat(" ", maxRecord)} {
		if _, err := Parse([]byte(value)); (err == nil) != (value == record) {
			t.Errorf("%.100s: %v", value, err)
		}
	}
}
