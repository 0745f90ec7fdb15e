package ctl

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/bench"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

func TestBench(t *testing.T) {
	tl := newTool(t)
	out, errOut, code := tl.run(t.Context(), "", "bench", "put", "--operations", "20", "-w", "json")
	var r bench.Report
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != 0 || r.Operations != 20 || r.Latencies[0].Percentiles["99.9"] <= 0 {
		t.Errorf("exit code %d, %v:\n%s%s", code, err, out, errOut)
	}
	if !strings.Contains(errOut, `All keys are below "coordd-bench/"`) {
		t.Errorf("the plan is missing: %s", errOut)
	}
	out, errOut, code = tl.run(t.Context(), "", "bench", "get", "--operations", "20")
	if code != 0 || !strings.Contains(out, bench.IntervalHead) || !strings.Contains(out, "20 operations in") || !strings.Contains(out, "get, up to") {
		t.Errorf("exit code %d:\n%s%s", code, out, errOut)
	}
	for _, test := range []struct {
		args string
		code int
		text string
	}{
		{"bench", cli.ExitArguments, "takes a workload: put, get"},
		{"bench push", cli.ExitArguments, `no workload "push"`},
		{"bench put --clients 0", cli.ExitArguments, "--clients is 0"},
		{"bench put -w table", cli.ExitFeature, "table not supported"},
		{"bench txn --txn-ops 1000 --keys 5000 --reads 100", cli.ExitFailed, "too many operations"},
	} {
		if out, errOut, code := tl.run(t.Context(), "", strings.Fields(test.args)...); code != test.code || !strings.Contains(errOut, test.text) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", test.args, code, test.code, test.text, out, errOut)
		}
	}
}
