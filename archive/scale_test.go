package archive

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"runtime"
	"sort"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	logsPerDay = 86_400
	// snapshotEvery is the number of logs of 256 KiB after which a small cluster writes a snapshot.
	snapshotEvery = 256
)

// busyBucket is the archive of a cluster that has written a log each second. It computes its
// objects, so it needs no memory. It measures the live heap while it is listed.
type busyBucket struct {
	Store
	side
	count    int // of the logs
	requests int
	deleted  int
	names    int    // that were listed
	peak     uint64 // of the live heap
}

func newBusyBucket(t testing.TB, logs int) *busyBucket {
	b := &busyBucket{count: logs}
	b.side = side{t: t, origin: 7, a: &Archive{Store: b, Location: "bucket"}}
	return b
}

func (b *busyBucket) nthLog(n int) Log {
	index := uint64(n) + 2
	ms := b.time(index).UnixMilli()
	return Log{From: b.at(index - 1), To: b.at(index), Earliest: ms, Latest: ms}
}

func (b *busyBucket) nthSnapshot(n int) Snapshot {
	l := b.nthLog(n * snapshotEvery)
	return Snapshot{At: l.To, Revision: int64(l.To.Index), UnixMs: l.Latest}
}

func (b *busyBucket) List(_ context.Context, folder, after string) iter.Seq2[Object, error] {
	count := 1
	name := func(int) string { return fmt.Sprintf("%016x/", b.origin) }
	if strings.HasSuffix(folder, "/log/") {
		count = b.count
		name = func(n int) string { return b.nthLog(n).Name() }
	} else if folder != "" {
		count = b.count / snapshotEvery
		name = func(n int) string { return b.nthSnapshot(n).Name() }
	}
	return func(yield func(Object, error) bool) {
		first := sort.Search(count, func(n int) bool { return name(n) > after })
		for n := first; n < count; n++ {
			if (n-first)%pageNames == 0 {
				b.requests++
			}
			b.names++
			if b.names%(b.count/10) == 0 {
				b.peak = max(b.peak, liveHeap())
			}
			if !yield(Object{name(n), smallLog}, nil) {
				return
			}
		}
	}
}

func (b *busyBucket) Get(_ context.Context, name string) (io.ReadCloser, error) {
	b.requests++
	if l, ok := parseLog(Object{Name: name}); ok {
		h := Header{From: l.From, Marks: []Mark{{l.To.Index, l.Latest}}}
		_, object, err := b.a.EncodeLog(h, []*raftpb.Entry{b.entry(l.To.Index)})
		return io.NopCloser(bytes.NewReader(object)), err
	}
	snapshot, _ := parseSnapshot(Object{Name: name})
	var object bytes.Buffer
	err := b.a.writeChunk(&object, Header{Snapshot: &snapshot, DataBytes: 1}, func(w io.Writer) error {
		_, err := w.Write([]byte{0})
		return err
	})
	return io.NopCloser(&object), err
}

func (b *busyBucket) Delete(context.Context, string) error {
	b.deleted++
	return nil
}

func liveHeap() uint64 {
	// Pools are empty only after the second collection.
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// heapOf returns by how many megabytes the live heap grows during a job.
func (b *busyBucket) heapOf(job func(*busyBucket)) float64 {
	before := liveHeap()
	b.peak = before
	job(b)
	return float64(b.peak-before) / 1e6
}

// check makes the first checks of a voter.
func (b *busyBucket) check(times int) {
	survey := &Survey{Archive: b.a, Wait: time.Hour}
	defer survey.Close()
	for range times {
		b.requests = 0
		must.OK(b.t, survey.Check(b.t.Context(), b.nthLog(b.count-1).To).Problem)
	}
}

// restore finds the logs for a target.
func (b *busyBucket) restore(target Target) {
	c := must.Get(b.a.LoadWhole(b.t.Context()))(b.t)
	plan := must.Get(c.Choose(b.t.Context(), target))(b.t)
	end := plan.Snapshot.At
	for l, err := range c.Logs(b.t.Context(), plan.Window, end.Index+1, plan.Until) {
		must.OK(b.t, err)
		end = l.To
	}
	if end.Index != plan.Until {
		b.t.Errorf("the logs end at %v, want %d", end, plan.Until)
	}
}

// expire deletes all before the newest snapshot, as after a drastic change of the retention.
func (b *busyBucket) expire() {
	snapshots := must.Get(b.a.Snapshots(b.t.Context(), b.origin))(b.t)
	keep := snapshots[len(snapshots)-1]
	must.OK(b.t, b.a.Expire(b.t.Context(), snapshots, keep, time.UnixMilli(keep.UnixMs)))
	if want := (len(snapshots) - 1) * (snapshotEvery + 1); b.deleted != want {
		b.t.Errorf("deleted %d objects, want %d", b.deleted, want)
	}
}

var largeJobs = []struct {
	name    string
	run     func(*busyBucket)
	limitMB float64 // in TestMemoryOfALargeArchive
}{
	{"first-check", func(b *busyBucket) { b.check(1) }, 3},
	{"later-check", func(b *busyBucket) { b.check(2) }, 3},
	{"restore-newest", func(b *busyBucket) { b.restore(Target{}) }, 3},
	{"restore-time", func(b *busyBucket) { b.restore(Target{At: b.time(uint64(b.count / 2))}) }, 3},
	{"expire-all", (*busyBucket).expire, 8},
}

// Without runs, the logs alone would take 12 MB.
func TestMemoryOfALargeArchive(t *testing.T) {
	testenv.SkipLong(t)
	for _, job := range largeJobs {
		if got := newBusyBucket(t, 150_000).heapOf(job.run); got > job.limitMB {
			t.Errorf("%s needs %.1f MB, want at most %.0f", job.name, got, job.limitMB)
		}
	}
}

// BenchmarkLargeArchive reports the peak of the live heap, and the LIST and GET requests. Most of
// its time goes into computing the names.
func BenchmarkLargeArchive(b *testing.B) {
	for _, job := range largeJobs {
		for _, days := range []int{1, 30} {
			b.Run(fmt.Sprintf("%s/days=%d", job.name, days), func(b *testing.B) {
				for range b.N {
					bucket := newBusyBucket(b, days*logsPerDay)
					b.ReportMetric(bucket.heapOf(job.run), "heap-MB")
					b.ReportMetric(float64(bucket.requests), "requests")
				}
			})
		}
	}
}
