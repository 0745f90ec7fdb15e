package main

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	testcluster "github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == floorCommand {
		main()
	}
	os.Exit(testcluster.RunTests(m))
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must.OK(t, err)
	return string(text)
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// bench runs one short round, and checks that it leaves no data.
func bench(ctx context.Context, t *testing.T, args ...string) (out string, results []result, err error) {
	t.Helper()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "trials.json")
	var b strings.Builder
	err = execute(ctx, append([]string{"-dir", dir, "-json", file, "-rounds", "1", "-time", "20ms", "-keys", "300"}, args...), &b, t.Output())
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the run has left %v", left)
	}
	if err == nil {
		must.OK(t, json.Unmarshal([]byte(read(t, file)), &results))
	}
	return b.String(), results, err
}

func TestRatesAndPage(t *testing.T) {
	t.Setenv("COORDD_TEST_PROGRAMS", t.TempDir())
	program, dir := testcluster.Program(t), t.TempDir()
	page := filepath.Join(dir, "page.md")
	must.OK(t, os.WriteFile(page, []byte("above\n"+beginMark+"stale\n"+endMark+"below\n"), 0o600))
	out, results, err := bench(t.Context(), t, "-systems", program+":coordd,"+program+",floor,etcd,0000000",
		"-workloads", "put-1,lock", "-members", "1", "-page", page)
	must.OK(t, err)
	contains(t, out, "etcd is left out", ".ci/programs", "0000000 is left out", "git fetch")
	if len(results) != 5 { // floor has no locks
		t.Errorf("got the trials %v", results)
	}
	for _, r := range results {
		if r.Figures[rate] <= 0 || r.Figures[memory] <= 0 {
			t.Errorf("got %v", r)
		}
	}
	text := read(t, page)
	contains(t, text, "above\n"+beginMark, "(page.svg)", "| puts/s, 1 writer ↑ |", "Hardware: ", "-workloads put-1,lock", endMark+"below\n")
	if strings.Contains(text, "stale") {
		t.Errorf("the page has its old figures:\n%s", text)
	}
	var plot struct {
		Panels []struct {
			Title []string   `xml:"text"`
			Bars  []struct{} `xml:"rect"`
		} `xml:"g"`
	}
	must.OK(t, xml.Unmarshal([]byte(read(t, filepath.Join(dir, "page.svg"))), &plot))
	bars := map[string]int{}
	for _, p := range plot.Panels {
		bars[p.Title[0]] = len(p.Bars)
	}
	if bars["puts/s, 1 writer"] != 3 || bars["hand-overs/s of one lock"] != 2 {
		t.Errorf("got the bars %v for three systems, of which two have locks", bars)
	}
}

func TestFaults(t *testing.T) {
	testenv.SkipLong(t)
	_, results, err := bench(t.Context(), t, "-systems", testcluster.Program(t)+":coordd", "-workloads", "trickle,rest,restart,failover,kills", "-kills", "1")
	must.OK(t, err)
	trickle, rest := results[0].Figures, results[1].Figures
	restart, failover, kills := results[2].Figures, results[3].Figures, results[4].Figures
	if rest[memory] <= 0 || rest[resident] <= rest[memory] {
		t.Errorf("got %v", rest)
	}
	if _, ok := trickle[memberDisk]; !ok || trickle[memory] <= 0 {
		t.Errorf("got %v", trickle)
	}
	if restart[duration] <= 0 || failover[pause] <= 0 || kills[ackedPuts] == 0 || kills[deficit] != 0 || kills[surplus] > kills[unknownPuts] {
		t.Errorf("got %v", results)
	}
}

func TestSustainedCountsLateCompactions(t *testing.T) {
	testenv.SkipLong(t)
	// No compaction ends within a nanosecond.
	_, results, err := bench(t.Context(), t, "-systems", testcluster.Program(t)+":coordd", "-members", "1",
		"-workloads", "sustained", "-time", "3ns", "-compact", "1ns")
	must.OK(t, err)
	if f := results[0].Figures; f[lateCompactions] != 3 || f[highestRate] <= 0 || f[lastSize] <= 0 {
		t.Errorf("got %v", f)
	}
}

// script returns a program that runs shell commands.
func script(t *testing.T, commands string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server")
	must.OK(t, os.WriteFile(file, []byte("#!/bin/sh\n"+commands+"\n"), 0o700))
	return file
}

func TestMemberThatFailsEndsRun(t *testing.T) {
	_, _, err := bench(t.Context(), t, "-systems", script(t, "echo bad disk; exit 3"))
	contains(t, fmt.Sprint(err), "ended by itself", "exit status 3", "bad disk")
}

func TestInterruptEndsMembers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	program := script(t, fmt.Sprintf("echo $$ >'%s'; exec sleep 600", file))
	ctx, interrupt := context.WithCancel(t.Context())
	var pid int
	go func() {
		defer interrupt()
		_ = await(ctx, func() error { // without a pid, the test fails below
			text, _ := os.ReadFile(file)
			_, err := fmt.Sscan(string(text), &pid)
			return err
		})
	}()
	if _, _, err := bench(ctx, t, "-systems", program, "-members", "1", "-workloads", "put-1"); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("process %d still exists: %v", pid, err)
	}
}

func TestBadFlags(t *testing.T) {
	for args, want := range map[string]string{
		"-rounds 0":                     "must be positive",
		"-nodes 0":                      "must be positive",
		"-caches 4":                     "from 1 to 3",
		"-outage -1s":                   "must not be negative",
		"-value 9999999":                "-value must be",
		"-workloads put":                `unknown workload "put"`,
		"-members 1 -workloads kills":   "at least 3 members",
		"-systems floor,floor":          "twice",
		"-systems zookeeper:etcd":       "has no client",
		"-systems no-such-system":       "neither a system nor a commit",
		"-systems floor -page bench.go": "no such file",
		"-systems floor -page doc.go":   "no place for the summary",
	} {
		_, _, err := bench(t.Context(), t, strings.Fields(args)...)
		contains(t, fmt.Sprint(err), want)
	}
}

func TestMakeBenchHasItsPageAndWorkloads(t *testing.T) {
	o, err := parse([]string{"-page", "../../docs/performance.md"}, io.Discard)
	must.OK(t, err)
	selected := map[string]bool{}
	for _, w := range o.workloads {
		selected[w.name] = true
	}
	for _, r := range summaryRows {
		if !selected[r.workload] {
			t.Errorf("the summary needs the unknown workload %s", r.workload)
		}
	}
}

func TestTablePairsRoundsAndSumsErrors(t *testing.T) {
	r := &report{systems: []*system{{name: "a", title: "A"}, {name: "b", title: "B"}}}
	for round, v := range [][3]float64{{1000, 500, 0}, {3000, 1000, 0}, {2000, 2000, 7}} {
		r.results = append(r.results,
			result{"put-1", "a", round, figures{rate: v[0]}}, result{"put-1", "b", round, figures{rate: v[1], errorCount: v[2]}})
	}
	contains(t, r.summary(), "| measurement | A | B | A ÷ B |", "| puts/s, 1 writer ↑ | 2,000 | 1,000 | 2.00 (1.00–3.00) |",
		"7 operations of B failed")
	r.systems = append(r.systems, &system{name: "c", title: "C"})
	r.results = append(r.results, result{"put-1", "c", 1, figures{rate: 1500}})
	contains(t, r.summary(), "| measurement | A | B | A ÷ B |\n", "| measurement | C | C ÷ A |\n",
		"| puts/s, 1 writer ↑ | 1,500 | 0.50 |\n")
	contains(t, r.details(workload{name: "put-1"}), "| put-1 | A | B | C |\n", "| ratio | A ÷ B | A ÷ C |\n",
		"| operations/s | 2.00 (1.00–3.00) | 2.00 |\n")
}

func TestPlotAddsTheRowsThatAreBehind(t *testing.T) {
	r := &report{
		systems: []*system{{name: "a", server: "a"}, {name: "b", server: "b"}, {name: "a:x", server: "a"}, {name: "c", server: "c"}},
		results: []result{
			{"put-1", "a:x", 0, figures{p99: 0.5}},
			{"put-1", "a", 0, figures{rate: 2, p99: 1, memory: 2}},
			{"put-1", "b", 0, figures{rate: 1, p99: 2, memory: 1}},
			{"page-500", "a", 0, figures{rate: 1}},
			{"page-500", "c", 0, figures{rate: 2}},
			{"trickle", "a", 0, figures{memory: 1}},
		},
	}
	svg := r.plot("")
	contains(t, svg, "puts/s, 1 writer", "memory per member with 1 writer", "pages/s")
	if panels := strings.Count(svg, "<g "); panels != 3 {
		t.Errorf("the plot has %d panels, want 3:\n%s", panels, svg)
	}
}

func TestLongestGapOverlapsFault(t *testing.T) {
	at := time.UnixMilli
	acks := []time.Time{at(0), at(900), at(1000), at(1200), at(1210), at(5000)}
	if got := longestGap(acks, at(1005), at(1205)); got != 200*time.Millisecond {
		t.Errorf("got %v", got)
	}
}
