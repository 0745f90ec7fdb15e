package main

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	testcluster "github.com/coordd/coordd/tests/cluster"
)

func TestKubeRates(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	_, results, err := bench(t.Context(), t, "-systems", testcluster.Program(t), "-members", "1", "-time", "200ms",
		"-workloads", "kube,kube-max,kube-busy,kube-light", "-nodes", "20", "-max-nodes", "24", "-prev-kv")
	must.OK(t, err)
	for _, r := range results {
		f := r.Figures
		nodes, climbed := f[mostNodes]
		if missed, ok := f[missedEvents]; !ok || missed != 0 || climbed != (r.Workload == "kube-max") {
			t.Errorf("got %v", r)
		}
		if (!climbed || nodes > 0) && (f[rate] <= 0 || f[valueRate] <= 0) { // a busy machine may miss the objectives
			t.Errorf("got %v", r)
		}
	}
	if len(results) != 4 {
		t.Errorf("got the trials %v", results)
	}
}

func TestKubeSteps(t *testing.T) {
	testenv.SkipLong(t)
	steps := map[string]string{"kube-join": "02 replacement: time, s", "kube-day": "07 catch-up: time, s"}
	for name, figure := range steps {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			logs, apart := t.TempDir(), map[string]string{"kube-join": t.TempDir()}[name]
			_, results, err := bench(t.Context(), t, "-systems", testcluster.Program(t), "-workloads", name, "-logs", logs,
				"-apart", apart, "-apart-nice", "0", // other tests would starve that member
				"-time", "100ms", "-mb", "1", "-puts", "50", "-outage", "50ms", "-limit", "2m")
			must.OK(t, err)
			f := results[0].Figures
			if f[figure] <= 0 || f[snapshots] < 1 || f[failedSteps] != 0 || f[missedEvents] != 0 {
				t.Errorf("got %v", f)
			}
			files, err := filepath.Glob(filepath.Join(logs, "*"))
			must.OK(t, err)
			kept := ""
			for _, file := range files {
				kept += read(t, file)
			}
			contains(t, kept, "\tbefore\n", "\treplacement\n", "received a snapshot", apart)
			if left, _ := os.ReadDir(apart); len(left) > 0 {
				t.Errorf("the run has left %v", left)
			}
		})
	}
}

func TestAllLeavesOutKube(t *testing.T) {
	all, err := selectWorkloads([]string{"all", "kube-day"}, 3)
	must.OK(t, err)
	for _, w := range workloads {
		selected := slices.ContainsFunc(all, func(s workload) bool { return s.name == w.name })
		onlyByName := strings.HasPrefix(w.name, "kube") || w.name == "sustained"
		if selected != (w.name == "kube-day" || !onlyByName) {
			t.Errorf("%s is selected: %v", w.name, selected)
		}
	}
}

func TestClimbStopsAtFirstMiss(t *testing.T) {
	for _, c := range []struct {
		from, want int
		miss       figures // from 150 nodes on
	}{
		{100, 144, figures{p99: 1000}},
		{100, 144, figures{watchLag: 1000}},
		{100, 144, figures{errorCount: 1}},
		{100, 144, figures{missedEvents: 1}},
		{100, 200, figures{p99: 999}},
		{150, 0, figures{p99: 1000}},
	} {
		f, err := climb(c.from, 200, func(nodes int) (figures, error) {
			if nodes >= 150 {
				return c.miss, nil
			}
			return figures{p99: 5}, nil
		})
		if err != nil || f[mostNodes] != float64(c.want) || f[p99] >= 1000 || f[missedEvents] != c.miss[missedEvents] {
			t.Errorf("%v: got %v, %v", c, f, err)
		}
	}
}

func TestLatencyCountsFromPlannedTime(t *testing.T) {
	const s = time.Second
	writes := []write{
		{span: span{0, 1 * s}},                   // planned before the period, and acknowledged in it
		{span: span{1 * s, 2 * s}, failed: true}, // not acknowledged
		{span: span{2 * s, 9 * s}},               // acknowledged after the period
		{span: span{3 * s, 9 * s}},
	}
	l, rate := period{1 * s, 3 * s}.of(writes)
	if !slices.Equal(l, latencies{1 * s, 7 * s}) || rate != 0.5 || l.above(s) != 1 || l.quantile(.99) != 7*s {
		t.Errorf("got %v and %v writes/s", l, rate)
	}
}

func TestCacheCountsMissedEvents(t *testing.T) {
	pods := &store{resource: resource{bytes: 8}}
	c, value := &cache{store: pods, prevKV: true}, []byte(objectValue(8, 0))
	whole := &mvccpb.KeyValue{Value: value}
	for _, e := range []struct {
		revision, version int64
		prev              *mvccpb.KeyValue
	}{{2, 1, nil}, {3, 2, whole}, {3, 2, whole}, {4, 3, nil}, {6, 5, whole}} {
		kv := &mvccpb.KeyValue{ModRevision: e.revision, Version: e.version, Value: value}
		c.record(&clientv3.Event{Kv: kv, PrevKv: e.prev}, 0)
	}
	writes := []write{{store: new(store), revision: 1}, {store: pods, failed: true}}
	for revision := int64(2); revision <= 6; revision++ {
		writes = append(writes, write{store: pods, revision: revision})
	}
	if got := c.missed(writes); got != 3 { // 3 came twice, 4 without its previous pair, and 5 never
		t.Errorf("got %d", got)
	}
}

func TestValuesCompressLikePods(t *testing.T) {
	value := objectValue(podBytes, time.Hour)
	var b bytes.Buffer
	w, err := flate.NewWriter(&b, flate.DefaultCompression)
	must.OK(t, err)
	_, err = io.WriteString(w, value)
	must.OK(t, err)
	must.OK(t, w.Close())
	if len(value) != podBytes || timeOf([]byte(value)) != time.Hour || b.Len() < 2600 || b.Len() > 3700 {
		t.Errorf("%d bytes compress to %d", len(value), b.Len())
	}
}

func TestVerifySnapshot(t *testing.T) {
	data := []byte(letters(100))
	sum := sha256.Sum256(data)
	whole := append(data, sum[:]...)
	if size, err := verifySnapshot(iotest.OneByteReader(bytes.NewReader(whole))); size != 100 || err != nil {
		t.Errorf("got %d, %v", size, err)
	}
	for _, bad := range [][]byte{nil, whole[1:], whole[:len(whole)-1]} {
		if _, err := verifySnapshot(bytes.NewReader(bad)); err == nil {
			t.Errorf("%d bytes were accepted", len(bad))
		}
	}
}
