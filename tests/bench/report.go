package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

// result is the figures of one trial.
type result struct {
	Workload, System string
	Round            int
	Figures          figures
}

// report is the results of a run.
type report struct {
	systems []*system
	results []result
}

// row is a line of a table.
type row struct {
	workload, figure, title string
	// headline is set if the plot has this row also when the first system is ahead.
	headline bool
}

// higherIsBetter reports whether a larger value in this row is the better one.
func (line row) higherIsBetter() bool { return line.figure == rate }

// arrow returns the end of the row's title in the summary, which points toward the better values.
func (line row) arrow() string {
	if line.higherIsBetter() {
		return " ↑"
	}
	return " ↓"
}

// summaryRows are the table of docs/performance.md. Their workloads are the default ones.
var summaryRows = []row{
	{"put-512", rate, "puts/s, 512 writers", true},
	{"put-512", p99, "p99 latency of puts, 512 writers, ms", false},
	{"put-1", rate, "puts/s, 1 writer", true},
	{"put-1", p99, "p99 latency of puts, 1 writer, ms", false},
	{"put-1", serverCPU, "CPU time of all members per put, 1 writer, µs", false},
	{"keepalive", serverCPU, "CPU time of all members per lease renewal, µs", false},
	{"get-512", rate, "linearizable gets/s, 512 readers", true},
	{"page-500", rate, "pages/s, each 500 of many keys", false},
	{"fanout", rate, "events/s, 1,000 watchers", true},
	{"lock", rate, "hand-overs/s of one lock", true},
	{"put-compact", slowest, "slowest put during a compaction, ms", false},
	{"failover", pause, "pause after kill -9 of the leader, ms", true},
	{"restart", duration, "restart with many keys, ms", false},
	{"restart", memory, "memory per member with many keys, MB", false},
	{"put-512", memory, "memory per member with 512 writers, MB", false},
	{"get-512", memory, "memory per member with 512 readers, MB", false},
	{"put-1", memory, "memory per member with 1 writer, MB", false},
	{"trickle", memory, "memory per member at 10 puts/s, MB", false},
	{"rest", memory, "memory per member at rest, MB", false},
	{"rest", resident, "whole resident memory per member at rest, MB", false},
	{"trickle", memberCPU, "CPU time per member at 10 puts/s, ms/s", false},
	{"trickle", memberDisk, "disk writes per member at 10 puts/s, kB/s", false},
}

// values returns a figure of a system, by round.
func (r *report) values(line row, s *system) map[int]float64 {
	all := map[int]float64{}
	for _, res := range r.results {
		if v, ok := res.Figures[line.figure]; ok && res.Workload == line.workload && res.System == s.name {
			all[res.Round] = v
		}
	}
	return all
}

// value returns the median or the sum of all rounds, and whether the system has the figure.
func (r *report) value(line row, s *system) (float64, bool) {
	values := slices.Collect(maps.Values(r.values(line, s)))
	switch {
	case len(values) == 0:
		return 0, false
	case slices.Contains(summed, line.figure):
		return sum(values), true
	}
	return median(values), true
}

// cell returns the value of a system, or "" if it has none.
func (r *report) cell(line row, s *system) string {
	if v, ok := r.value(line, s); ok {
		return number(v)
	}
	return ""
}

// ratio returns the median and the range of a's values divided by those of b, or "".
func (r *report) ratio(line row, a, b *system) string {
	var ratios []float64
	dividends := r.values(line, a)
	for round, divisor := range r.values(line, b) {
		if dividend, ok := dividends[round]; ok && divisor != 0 {
			ratios = append(ratios, dividend/divisor)
		}
	}
	if len(ratios) == 0 || slices.Contains(summed, line.figure) {
		return ""
	}
	if len(ratios) == 1 {
		return fmt.Sprintf("%.2f", ratios[0])
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", median(ratios), slices.Min(ratios), slices.Max(ratios))
}

// operand returns the title of a system as a part of a quotient.
func operand(s *system) string {
	if strings.Contains(s.title, ",") {
		return "(" + s.title + ")"
	}
	return s.title
}

// column is a column of a table.
type column struct {
	title string
	cell  func(row) string
}

func (r *report) valueColumn(s *system) column {
	return column{s.title, func(line row) string { return r.cell(line, s) }}
}

func (r *report) ratioColumn(a, b *system) column {
	return column{operand(a) + " ÷ " + operand(b), func(line row) string { return r.ratio(line, a, b) }}
}

// table returns the figures and the ratios of rows. With more than two systems, these are two tables, so that each
// fits a screen.
func (r *report) table(corner string, rows []row, systems []*system) string {
	var values, ratios []column
	for i, s := range systems {
		values = append(values, r.valueColumn(s))
		if i > 0 {
			ratios = append(ratios, r.ratioColumn(systems[0], s))
		}
	}
	if len(ratios) < 2 {
		return markdown(corner, rows, append(values, ratios...))
	}
	return markdown(corner, rows, values) + markdown("ratio", rows, ratios)
}

// markdown returns a table of the rows that have a value, or "" if none has.
func markdown(corner string, rows []row, columns []column) string {
	var body string
	for _, line := range rows {
		var cells []string
		for _, c := range columns {
			cells = append(cells, c.cell(line))
		}
		if strings.Join(cells, "") != "" {
			body += fmt.Sprintf("| %s | %s |\n", line.title, strings.Join(cells, " | "))
		}
	}
	if body == "" {
		return ""
	}
	head := "| " + corner
	for _, c := range columns {
		head += " | " + c.title
	}
	return fmt.Sprintf("%s |\n|---%s|\n%s\n", head, strings.Repeat("|--:", len(columns)), body)
}

// details returns a table with all figures of a workload.
func (r *report) details(w workload) string {
	names := figures{}
	for _, res := range r.results {
		if res.Workload == w.name {
			maps.Copy(names, res.Figures)
		}
	}
	var rows []row
	for _, name := range slices.Sorted(maps.Keys(names)) {
		rows = append(rows, row{workload: w.name, figure: name, title: name})
	}
	table := cmp.Or(r.table(w.name, rows, r.systems), "None of the systems can run it.\n\n")
	return fmt.Sprintf("## %s: %s\n\n%s", w.name, w.about, table)
}

// rivals returns the systems that the summary and the plot compare: the first two.
func (r *report) rivals() []*system { return r.systems[:min(2, len(r.systems))] }

// summary returns a table of summaryRows for the rivals, one for the other systems, and a sentence for each workload
// with unexpected errors.
func (r *report) summary() string {
	rows := slices.Clone(summaryRows)
	for i, line := range rows {
		rows[i].title += line.arrow()
	}
	var others []column
	for _, s := range r.systems[len(r.rivals()):] {
		others = append(others, r.valueColumn(s), r.ratioColumn(s, r.systems[0]))
	}
	text := r.table("measurement", rows, r.rivals()) + markdown("measurement", rows, others)
	for _, w := range workloads {
		for _, s := range r.systems {
			if n, _ := r.value(row{workload: w.name, figure: errorCount}, s); n > 0 {
				text += fmt.Sprintf("In %s, %s operations of %s failed.\n\n", w.name, number(n), s.title)
			}
		}
	}
	return text
}

func (r *report) writeJSON(file string) error {
	text, err := json.MarshalIndent(r.results, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

// method describes how the figures were measured.
func (r *run) method(systems []*system) string {
	var versions []string
	for _, s := range systems {
		if !slices.Contains(versions, s.version) {
			versions = append(versions, s.version)
		}
	}
	return fmt.Sprintf(`A ratio is the median of the ratios of the rounds, with their range in parentheses. So it can differ from the
quotient of two measurements, whose medians may come from different rounds.

- Programs: %s; %s.
- Hardware: %s, for all members and the load generator.
- Settings: members %d, rounds %d, measured time %v, values of %s bytes. Many keys are %s.
- Command: `+"`%s`"+`.
`, strings.Join(versions, ", "), runtime.Version(),
		host.Hardware(),
		r.members, r.rounds, r.time, number(float64(r.valueBytes)), number(float64(r.keys)),
		r.command)
}
