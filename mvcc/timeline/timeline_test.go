package timeline

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/mvcc/backend"
)

func open(t *testing.T) (*Table, *backend.Backend) {
	b, err := backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	table, err := Open(b)
	if err != nil {
		t.Fatal(err)
	}
	return table, b
}

// tableOf returns a table with a mark for every tenth revision from 10 on, at these seconds.
func tableOf(t *testing.T, seconds ...int64) *Table {
	table, _ := open(t)
	for i, s := range seconds {
		table.Mark(int64(10*i+10), 1000*s)
	}
	return table
}

// The model knows the exact time of each write.
func TestAgainstModel(t *testing.T) {
	table, b := open(t)
	position := backend.Position{Term: 1}
	rapid.Check(t, func(t *rapid.T) {
		table.DropAll()
		now, marked, compacted := int64(1e12), int64(0), int64(1)
		written := []int64{0, 0} // by revision
		current := func() int64 { return int64(len(written) - 1) }
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				pause, changes := rapid.Int64Range(0, 2500).Draw(t, "pause"), rapid.IntRange(0, 3).Draw(t, "changes")
				for range rapid.IntRange(1, 200).Draw(t, "entries") {
					if now += pause; now-marked >= 1000 {
						marked = now
						table.Mark(current()+1, now)
					}
					written = append(written, slices.Repeat([]int64{now}, changes)...)
				}
			},
			"compact": func(t *rapid.T) {
				compacted = rapid.Int64Range(compacted, current()).Draw(t, "revision")
				table.Compact(compacted)
				if stale := table.View(compacted, current()).upTo(compacted); stale > rowMarks {
					t.Fatalf("%d marks remain up to the compacted revision", stale)
				}
			},
			"restart": func(t *rapid.T) {
				position.Index++
				err := b.Commit(position, true)
				if err == nil {
					table, err = Open(b)
				}
				if err != nil {
					t.Fatal(err)
				}
			},
			"": func(t *rapid.T) {
				v := table.View(compacted, current())
				rev := rapid.Int64Range(1, current()).Draw(t, "revision")
				switch ms, before := v.Time(rev); {
				case before && rev > 1 && (rev >= compacted || ms < written[rev]), !before && (ms > written[rev] || ms <= written[rev]-1000):
					t.Fatalf("revision %d of %d has the time %d, before: %v", rev, written[rev], ms, before)
				}
				at := rapid.Int64Range(1e12-5000, now+5000).Draw(t, "time")
				got, err := v.At(time.UnixMilli(at))
				if errors.Is(err, errs.ErrTimeTooEarly) && written[compacted] > at-1000 {
					return
				}
				if err != nil || got < compacted || written[got] > at || got < current() && written[got+1] <= at-1000 {
					t.Fatalf("at %d: revision %d, %v", at, got, err)
				}
				if aged := v.Aged(time.UnixMilli(at), time.UnixMilli(now)); max(aged, 1) != got && aged >= compacted {
					t.Fatalf("at %d: revision %d, but %d is aged", at, got, aged)
				}
			},
		})
	})
}

func TestAt(t *testing.T) {
	for name, x := range map[string]struct {
		seconds       []int64
		compacted, at int64
		want          int64
		err           error
		text          string
	}{
		"no marks":                   {at: 100, err: errs.ErrTimeTooEarly, text: "current revision is 100"},
		"before the first mark":      {seconds: []int64{100}, at: 99, err: errs.ErrTimeTooEarly, text: "revision 10, at 1970-01-01 01:01:40 +01:00"},
		"at the first mark":          {seconds: []int64{100}, at: 100, want: 9},
		"compacted":                  {seconds: []int64{100, 200}, compacted: 25, at: 150, err: errs.ErrTimeTooEarly, text: "up to revision 25"},
		"before a jump back":         {seconds: []int64{100, 200, 300, 250, 400}, at: 150, want: 19},
		"twice":                      {seconds: []int64{100, 200, 300, 250, 400}, at: 260, err: errs.ErrTimeAmbiguous, text: "29 (before a change at"},
		"after a jump back":          {seconds: []int64{100, 200, 300, 250, 400}, at: 350, want: 49},
		"a clock in the future":      {seconds: []int64{100, 9999, 200}, at: 300, err: errs.ErrTimeAmbiguous, text: "100 (the current one)"},
		"the same, compacted":        {seconds: []int64{100, 9999, 200}, compacted: 30, at: 300, want: 100},
		"a clock before all others":  {seconds: []int64{100, 5, 200}, at: 50, err: errs.ErrTimeAmbiguous},
		"two clocks that take turns": {seconds: slices.Repeat([]int64{100, 200}, 5), at: 150, err: errs.ErrTimeAmbiguous},
	} {
		got, err := tableOf(t, x.seconds...).View(x.compacted, 100).At(time.Unix(x.at, 0).In(time.FixedZone("", 3600)))
		if got != x.want || !errors.Is(err, x.err) || err != nil && !strings.Contains(err.Error(), x.text) {
			t.Errorf("%s: %d, %v", name, got, err)
		}
	}
}

// It is now 1000, and what is older than 500 may go.
func TestAgedWithWrongClocks(t *testing.T) {
	for want, seconds := range map[int64][]int64{
		0:   {600, 100},
		19:  {100, 5, 600},
		39:  {100, 5, 200, 600},
		49:  {100, 9999, 200, 300, 600},
		100: {100, 200},
	} {
		if got := tableOf(t, seconds...).View(0, 100).Aged(time.Unix(500, 0), time.Unix(1000, 0)); got != want {
			t.Errorf("%v: got %d, want %d", seconds, got, want)
		}
	}
}

func TestDamagedRows(t *testing.T) {
	for _, value := range [][]byte{{}, {0}, {2, 2}, {0, 2, 0, 2}, {0, 2, 1, 2}} {
		_, b := open(t)
		b.Put(backend.BucketTimes, rowKey(mark{revision: 5}), value)
		if err := b.Commit(backend.Position{Index: 1}, true); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(b); err == nil {
			t.Errorf("%x was accepted", value)
		}
	}
}

func FuzzRow(f *testing.F) {
	f.Add(rowKey(mark{revision: 5}), []byte{0, 2, 2, 1})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		row := decodeRow(key, value)
		for i := 1; i < len(row); i++ {
			if row[i].revision <= row[i-1].revision {
				t.Fatalf("the revisions do not rise: %v", row)
			}
		}
	})
}
