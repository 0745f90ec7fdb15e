package soak

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	// settling is the time in which the tokens of the filling expire, and its entries leave the log in memory.
	settling = 6 * time.Minute
	// longRun is the shortest run in which the trend of the heap is judged. The level of the heap wanders by about
	// a megabyte, which a shorter run cannot tell from a trend.
	longRun = time.Hour
	// maxTrend is the permitted trend of the heap, in bytes an hour, up or down.
	maxTrend = 1e6
)

// minSamples is the smallest number of samples from which growth is judged.
const minSamples = 16

// point is the value of a gauge at a time since the first sample.
type point struct {
	at    time.Duration
	value int64
}

// rule reports whether a gauge is steady, and describes what it has measured.
type rule func([]point) (finding string, steady bool)

// heapRule returns the rule for the heap in a run of this length.
func heapRule(length time.Duration) rule {
	if length < longRun {
		return byQuarters(8 << 20)
	}
	return byTrend
}

// byTrend is the rule that the heap neither rises nor falls after it has settled. A leak adds its rate to the trend.
// So a run that passes would have failed with a leak of twice maxTrend.
func byTrend(points []point) (finding string, steady bool) {
	settled := slices.DeleteFunc(slices.Clone(points), func(p point) bool { return p.at < settling })
	if len(settled) < minSamples {
		return fmt.Sprintf("has only %d samples after the first %v", len(settled), settling), false
	}
	trend := trendOf(settled)
	finding = fmt.Sprintf("changes by %+.2f MB an hour, with a tolerance of %.2f", trend/1e6, maxTrend/1e6)
	if trend <= -maxTrend {
		finding += "; such a fall could hide a leak"
	}
	return finding, math.Abs(trend) < maxTrend
}

// trendOf returns the slope, in bytes an hour, of the line that fits the lower quartile of the points best (quantile
// regression). The height of peaks does not affect it.
func trendOf(points []point) float64 {
	// The misfit is a convex function of the slope, so a bisection finds its minimum.
	low, high := -1e12, 1e12
	for high-low > 1 {
		if middle := (low + high) / 2; misfit(points, middle) < misfit(points, middle+1) {
			high = middle
		} else {
			low = middle
		}
	}
	return low
}

// misfit returns the distance of the points from the line with this slope that has a quarter of them below it. A point
// below the line counts three times as much as one above it.
func misfit(points []point, slope float64) (sum float64) {
	var heights []float64
	for _, p := range points {
		heights = append(heights, float64(p.value)-slope*p.at.Hours())
	}
	slices.Sort(heights)
	line := heights[len(heights)/4]
	for _, height := range heights {
		sum += max(height-line, 3*(line-height))
	}
	return sum
}

// byQuarters returns the rule that the level does not rise by more than the tolerance in both of the last two quarters.
func byQuarters(tolerance int64) rule {
	return func(points []point) (string, bool) {
		var values []int64
		for _, p := range points {
			values = append(values, p.value)
		}
		l := levelsOf(values)
		return fmt.Sprintf("by quarter: %v, with a tolerance of %d", l, tolerance), !l.keepGrowing(tolerance)
	}
}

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

// heapOf returns the samples of a heap with the sawtooth of compactions, peaks of buffers, the fall after the caches
// were filled, and a further change.
func heapOf(rng *rand.Rand, length time.Duration, change func(at time.Duration) float64) (points []point) {
	for at := time.Duration(0); at < length; at += length / 200 {
		size := 30e6 + 1e3*(at%(5*time.Minute)).Seconds() + 200e3*rng.Float64() + change(at)
		if rng.IntN(3) == 0 {
			size += 8e6 * rng.Float64()
		}
		if at < 5*time.Minute {
			size += 5e6
		}
		points = append(points, point{at, int64(size)})
	}
	return points
}

func TestTrend(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for _, c := range []struct {
		name   string
		change func(at time.Duration) float64
		steady bool
	}{
		{"no leak", func(time.Duration) float64 { return 0 }, true},
		{"a leak of 2 MB an hour", func(at time.Duration) float64 { return 2e6 * at.Hours() }, false},
		{"the same in steps", func(at time.Duration) float64 { return 2e6 * at.Truncate(6*time.Minute).Hours() }, false},
		{"a fall that would hide it", func(at time.Duration) float64 { return -2e6 * at.Hours() }, false},
	} {
		for _, length := range []time.Duration{longRun, 2 * time.Hour} {
			if finding, steady := heapRule(length)(heapOf(rng, length, c.change)); steady != c.steady {
				t.Errorf("%s, in %v: the heap %s; want steady: %v", c.name, length, finding, c.steady)
			}
		}
	}
}

// However a heap swings, it cannot pass both with and without a leak of 2 MB an hour.
func TestNoSwingHidesALeak(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for range 20 {
		period := time.Duration(1+rng.IntN(60)) * time.Minute
		points := heapOf(rng, 2*time.Hour, func(at time.Duration) float64 { return 3e6 * float64(at%period) / float64(period) })
		_, without := byTrend(points)
		for i, p := range points {
			points[i].value += int64(math.Ceil(2e6 * p.at.Hours()))
		}
		if finding, with := byTrend(points); with && without {
			t.Errorf("with a leak and swings of %v, the heap %s", period, finding)
		}
	}
}

func TestTrendNeedsSamples(t *testing.T) {
	if finding, steady := byTrend(make([]point, 100)); steady {
		t.Errorf("without samples after the settling, the heap %s", finding)
	}
}
