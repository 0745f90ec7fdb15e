package ctl

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/bench"
	"github.com/coordd/coordd/embed"
)

// The checks of a cluster measure it, and leave no keys behind.
func TestChecks(t *testing.T) {
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	n, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := &settings{connection: connection{endpoints: n.ClientURLs(), insecure: true, dialTimeout: time.Minute, commandTimeout: time.Minute, keepAlive: time.Minute, keepAliveWait: time.Minute}}
	f := &loadFlags{prefix: "check/", compact: true, defrag: true}
	c, err := s.connect()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var out strings.Builder
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetOut(&out)
	if before, after, err := f.scale(cmd, s, c, load{keys: 100, writers: 5}); err != nil || before <= 0 || after <= 0 {
		t.Errorf("%v before, %v after, %v", before, after, err)
	}
	report, err := f.write(cmd, s, bench.Plan{Operations: 20, Rate: 100, Clients: 5, Connections: 1, Keys: 10, KeySize: 10, ValueSize: 10})
	if err != nil || report.Operations != 20 || len(perfResults(report)) != 3 {
		t.Errorf("%+v, %v", report, err)
	}
	if text := out.String(); !strings.Contains(text, "Compacted with revision ") || !strings.Contains(text, fmt.Sprintf("Defragmented %q\n", s.endpoints[0])) {
		t.Errorf("printed %s", text)
	}
	if left, err := c.Get(t.Context(), "", client.WithPrefix()); err != nil || left.Count != 0 {
		t.Errorf("left %v, %v", left, err)
	}
	if _, err := c.Put(t.Context(), "check/mine", "v"); err != nil {
		t.Fatal(err)
	}
	if err := f.unused(t.Context(), c); err == nil || !strings.Contains(err.Error(), "has keys") {
		t.Errorf("foreign keys: %v", err)
	}
}

// If the member of a check fails, the check says that keys remain.
func TestCheckLosesMember(t *testing.T) {
	c, err := client.New([]string{deadPort(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var errs strings.Builder
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetErr(&errs)
	failed := errors.New("the check has failed")
	err = (&loadFlags{prefix: "check/"}).clear(cmd, c, 1, 100*time.Millisecond, failed)
	if !errors.Is(err, failed) || !strings.Contains(errs.String(), "del --prefix check/") {
		t.Errorf("%v; printed %q", err, &errs)
	}
	if err := (&loadFlags{prefix: "check/"}).clear(cmd, c, 1, 100*time.Millisecond, nil); err == nil || !strings.Contains(err.Error(), "del --prefix check/") {
		t.Errorf("after a successful check: %v", err)
	}
}

func TestPerfResults(t *testing.T) {
	good := bench.Latency{Count: 100, Mean: 0.01, Max: 0.02, Histogram: []bench.Bucket{{UpTo: 0.01, Count: 100}}}
	varied := bench.Latency{Count: 100, Mean: 0.2, Max: 0.4, Histogram: []bench.Bucket{{UpTo: 0.01, Count: 50}, {UpTo: 0.4, Count: 50}}}
	for _, tt := range []struct {
		rate    float64
		latency bench.Latency
		failed  int64
		want    string
	}{
		{150, good, 0, "Throughput is 150 writes/s; Slowest request took 0.020000s; Stddev is 0.000000s"},
		{134, good, 0, "!Throughput too low: 134 writes/s; Slowest request took 0.020000s; Stddev is 0.000000s"},
		{150, varied, 3, "Throughput is 150 writes/s; Slowest request took 0.400000s; !Stddev too high: 0.195064s; !3 writes failed"},
		{150, bench.Latency{Count: 1, Mean: 0.6, Max: 0.6}, 0, "Throughput is 150 writes/s; !Slowest request took too long: 0.600000s; Stddev is 0.000000s"},
	} {
		var got []string
		for _, r := range perfResults(&bench.Report{Rate: 150, PerSecond: tt.rate, Failed: tt.failed, Latencies: []bench.Latency{tt.latency}}) {
			got = append(got, map[bool]string{true: "", false: "!"}[r.good]+r.text)
		}
		if text := strings.Join(got, "; "); text != tt.want {
			t.Errorf("got %s\nwant %s", text, tt.want)
		}
	}
}
