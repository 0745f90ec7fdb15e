package grayfailure

import (
	"slices"
	"sync/atomic"
	"time"
)

// Times, in intervals between looks.
const (
	figureLooks   = 30   // the time that a figure covers
	lossLooks     = 300  // the time that the second figure of a link covers
	sampleLooks   = 5    // the largest weight of one sample
	followerLooks = 5    // between the pulses of two followers
	lostLooks     = 15   // without a pulse or an echo, until a voter or a link counts as lost
	holdLooks     = 10   // until a reason or a symptom counts
	lingerLooks   = 50   // until a symptom that is not seen again has ended
	announceLooks = 100  // for which pulses contain a move
	idleLooks     = 600  // without a flush, until the figure of the disk is forgotten
	baseLooks     = 9000 // for which the shortest round trip counts, at least
)

// samples are the last values of a delay, one for each look.
type samples []time.Duration

// add records a delay that stands for a span of time, and keeps size samples. It returns the delay
// that one in n of them reaches.
func (s *samples) add(delay, span, interval time.Duration, size, n int) time.Duration {
	if *s == nil {
		*s = make(samples, size)
	}
	for range min(max(1, (span+interval/2)/interval), sampleLooks) {
		*s = append(slices.Delete(*s, 0, 1), max(delay, 0))
	}
	sorted := append(make(samples, 0, lossLooks), *s...)
	slices.Sort(sorted)
	return sorted[size-size/n]
}

// figure is the delay that a third of the last samples reach.
type figure struct {
	samples samples
	value   time.Duration
}

func (f *figure) add(delay, span, interval time.Duration) {
	f.value = f.samples.add(delay, span, interval, figureLooks, 3)
}

// Flushes measures the disk with the WAL. The zero value is ready.
type Flushes struct {
	longest atomic.Int64 // since the last look; 0 if there was no flush

	figure figure // only the loop uses it
	idle   int    // looks since the last flush
}

// Add records a flush. Only one goroutine at a time may call it.
func (f *Flushes) Add(took time.Duration) {
	if ns := max(int64(took), 1); ns > f.longest.Load() {
		f.longest.Store(ns)
	}
}

// look returns the figure. Time without flushes does not count, so rare writes show a slow disk too.
func (f *Flushes) look(interval time.Duration) time.Duration {
	if took := time.Duration(f.longest.Swap(0)); took > 0 {
		f.figure.add(took, took, interval)
		f.idle = 0
	} else if f.idle++; f.idle == idleLooks {
		f.figure = figure{}
	}
	return f.figure.value
}

// roundTrips measures the delay of a link.
type roundTrips struct {
	figure
	longer   samples          // lost packets delay too few round trips of a quiet link for the figure
	last     time.Time        // of the last sample
	shortest [2]time.Duration // in this period and the one before
	period   time.Time        // when this period began
}

func (r *roundTrips) add(took time.Duration, now time.Time, interval time.Duration) {
	if r.period.IsZero() {
		r.shortest[0] = took
	}
	if now.Sub(r.period) >= baseLooks*interval {
		r.shortest, r.period = [2]time.Duration{took, r.shortest[0]}, now
	}
	r.shortest[0] = min(r.shortest[0], took)
	delay, span := took-min(r.shortest[0], r.shortest[1]), now.Sub(r.last)
	r.figure.add(delay, span, interval)
	if slices.Max(r.samples) < interval/2 {
		r.longer = nil
	} else {
		r.value = max(r.value, r.longer.add(delay, span, interval, lossLooks, 6))
	}
	r.last = now
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
