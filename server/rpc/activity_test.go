package rpc

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestPrefix(t *testing.T) {
	for key, want := range map[string]string{
		"": "", "key": "key", "/key": "/key", "a/b": "a/", "a/b/": "a/b/", "a/b/c/d": "a/b/", "/registry/pods/default/web": "/registry/pods/",
	} {
		if got := string(prefix([]byte(key), 2)); got != want {
			t.Errorf("%q has the prefix %q, want %q", key, got, want)
		}
	}
}

func TestQueueOf(t *testing.T) {
	for put, want := range map[*rpcpb.PutRequest]string{
		{Key: []byte("job/1f"), Lease: 0x1f}:                                "job",
		{Key: []byte("job/1f"), Lease: 0x20}:                                "",
		{Key: []byte("job/0")}:                                              "",
		{Key: []byte("job/1"), Lease: 1, IgnoreLease: true, TtlSeconds: 60}: "",
	} {
		if name, ok := queueOf(put); ok != (want != "") || ok && string(name) != want {
			t.Errorf("%v: %q, %v", put, name, ok)
		}
	}
}

// A tally stays bounded, never counts too much, and misses at most its share of the total.
func TestTally(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var counted tally
		exact, total := map[string]int64{}, int64(0)
		add := func(name string, n int64) {
			counted.add([]byte(name), n)
			exact[name], total = exact[name]+n, total+n
		}
		for range 20 {
			add(fmt.Sprint("busy", rapid.IntRange(0, 4).Draw(t, "name")), rapid.Int64Range(1, 100).Draw(t, "count"))
			for range rapid.IntRange(0, 200).Draw(t, "rare names") {
				add(fmt.Sprint(total), 1)
			}
		}
		for name, want := range exact {
			var got int64
			if count := counted.counts[name]; count != nil {
				got = *count
			}
			if got > want || got < want-total/maxNames {
				t.Fatalf("%s: counted %d of %d, with a total of %d", name, got, want, total)
			}
		}
		if len(counted.counts) > maxNames || len(counted.top()) > maxTop {
			t.Fatalf("%d counters", len(counted.counts))
		}
	})
}

func TestMeasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r activityRecorder
		var all sync.WaitGroup
		for range maxMeasurements {
			all.Go(func() {
				got, err := r.Measure(t.Context(), time.Second, 1)
				if err != nil {
					t.Error(err)
					return
				}
				near := func(got, want int64) bool { return math.Abs(float64(got-want)) <= 0.1*float64(want) }
				if m := got.Methods[0]; m.Calls != 100 || m.Errors != 10 || !near(m.MedianUs, 50_000) || !near(m.P99Us, 99_000) ||
					string(got.Locks[0].Name) != "jobs/a" || got.Locks[0].Count != 100 || string(got.Prefixes[0].Name) != "jobs/" {
					t.Error(got)
				}
			})
		}
		synctest.Wait()
		if _, err := r.Measure(t.Context(), time.Second, 1); !errors.Is(err, errs.ErrTooManyRequests) {
			t.Errorf("one more measurement: %v", err)
		}
		put := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte("jobs/a/1f"), Lease: 31}}}
		for i := range 100 {
			r.Call(activityCall{Method: "Txn", Request: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{put}}, Took: time.Duration(i+1) * time.Millisecond, Failed: i < 10})
		}
		if all.Wait(); r.Active() {
			t.Error("it still counts")
		}
	})
}

// BenchmarkCall measures what a put costs in addition, without and during a measurement.
func BenchmarkCall(b *testing.B) {
	var puts [4096]*rpcpb.PutRequest // more prefixes than counters
	for i := range puts {
		puts[i] = &rpcpb.PutRequest{Key: fmt.Appendf(nil, "app/%d/key", i)}
	}
	var r activityRecorder
	run := func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			if r.Active() {
				r.Call(activityCall{Method: "/etcdserverpb.KV/Put", Client: "10.0.0.1", Request: puts[i%len(puts)], Took: time.Millisecond})
			}
		}
	}
	b.Run("idle", run)
	r.begin(&measurement{depth: 2, methods: map[string]*durations{}})
	b.Run("measuring", run)
}
