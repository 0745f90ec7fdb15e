package soak

import (
	"slices"
	"testing"
)

// levels has the level of a gauge in each quarter of a run.
type levels [4]int64

// levelsOf needs at least one sample for each quarter.
func levelsOf(samples []int64) levels {
	var l levels
	for i := range l {
		quarter := samples[i*len(samples)/4 : (i+1)*len(samples)/4]
		l[i] = slices.Sorted(slices.Values(quarter))[len(quarter)/4]
	}
	return l
}

func (l levels) keepGrowing(tolerance int64) bool {
	return l[2]-l[1] > tolerance && l[3]-l[2] > tolerance
}

func TestGrowth(t *testing.T) {
	const samples, tolerance = 400, 10
	for _, c := range []struct {
		name  string
		at    func(i int64) int64
		grows bool
	}{
		{"constant", func(int64) int64 { return 500 }, false},
		{"a cache that fills", func(i int64) int64 { return min(i, 150) * 10 }, false},
		{"compactions", func(i int64) int64 { return i % 20 * 100 }, false},
		{"one step", func(i int64) int64 { return i / 300 * 1000 }, false},
		{"ever higher peaks", func(i int64) int64 { return i % 2 * i }, false},
		{"a steady leak", func(i int64) int64 { return i / 8 }, true},
		{"a leak with each fault", func(i int64) int64 { return i / 70 * 20 }, true},
		{"a leak below compactions", func(i int64) int64 { return i%20*100 + i/8 }, true},
	} {
		var all []int64
		for i := range int64(samples) {
			all = append(all, c.at(i))
		}
		if l := levelsOf(all); l.keepGrowing(tolerance) != c.grows {
			t.Errorf("%s has the levels %v; want growth: %v", c.name, l, c.grows)
		}
	}
}
