package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// columns are the three systems that the summary and the picture compare.
var columns = []struct{ title, server, client, color string }{
	{"etcd", etcdServer, etcdClient, "#8c959f"},
	{"coordd with etcd's client", coorddServer, etcdClient, "#d98a1f"},
	{"coordd with its own client", coorddServer, ownClient, "#2f81f7"},
}

// cell formats a figure, together with its target if that is missed.
func (s series) cell(subject, figure string) (text string, missed bool) {
	v, ok := s.value(subject, figure)
	if !ok {
		return "", false
	}
	text = fmt.Sprintf("%.2f", v)
	if slices.Contains(counts, figure) || figure == rate || figure == machineBusy {
		text = fmt.Sprintf("%.0f", v)
	}
	if most, ok := s.targets()[subject][figure]; ok && v > most {
		return fmt.Sprintf("**%s > %.3g**", text, most), true
	}
	return text, false
}

// sorted returns all series, by scenario and server.
func (p report) sorted() []series {
	return slices.SortedFunc(maps.Values(p), func(a, b series) int {
		return cmp.Or(cmp.Compare(a[0].Scenario, b[0].Scenario), cmp.Compare(a[0].Server, b[0].Server))
	})
}

// print writes all figures, the summary, the setups and the missed targets in Markdown.
func (p report) print(w io.Writer) {
	missed := p.printDetails(w, clientKinds, lost, lastBad, failed, lastFailed, stale, lostLeases, lockPause, twoHolders, rate)
	missed = append(missed, p.printDetails(w, []string{wholeCluster}, leaderChanges, terms, processor, machineBusy)...)
	p.printSummary(w)
	setups := map[string]bool{}
	for key, s := range p {
		u := s[0].Setup
		setups[fmt.Sprintf("- %s: %s, for %g s, on %s\n", key.server, u.Version, u.Seconds, u.Hardware)] = true
	}
	fmt.Fprintln(w, strings.Join(slices.Sorted(maps.Keys(setups)), ""))
	p.warnOfOverload(w)
	fmt.Fprintf(w, "Missed targets: %d. Those of speed apply only to coordd, without -time.\n%s", len(missed), strings.Join(missed, ""))
}

// warnOfOverload writes a warning if bad calls may be due to the machine instead of the fault.
func (p report) warnOfOverload(w io.Writer) {
	const mostBusy = 95
	n := 0
	for _, r := range slices.Concat(p.sorted()...) {
		if r.Rows[wholeCluster][machineBusy] > mostBusy && !strings.HasPrefix(r.Scenario, saturated) {
			n++
		}
	}
	if n > 0 {
		fmt.Fprintf(w, "The machine was more than %d %% busy in %d of the trials. Lower -parallel, or stop other programs.\n\n", mostBusy, n)
	}
}

// printDetails writes a row for each series and subject. It returns a line for each missed target.
func (p report) printDetails(w io.Writer, subjects []string, names ...string) (missed []string) {
	var body [][]string
	for _, s := range p.sorted() {
		for _, subject := range subjects {
			if s[0].Rows[subject] == nil {
				continue
			}
			row := []string{s[0].Scenario, s[0].Server, subject, fmt.Sprint(len(s))}
			for _, name := range names {
				text, miss := s.cell(subject, name)
				if row = append(row, text); miss {
					missed = append(missed, fmt.Sprintf("- %s on %s, %s: %s %s\n", s[0].Scenario, s[0].Server, subject, name, text))
				}
			}
			body = append(body, row)
		}
	}
	printTable(w, append([]string{"scenario", "server", "subject", "rounds"}, names...), body)
	return missed
}

func (p report) printSummary(w io.Writer) {
	head := []string{"lost seconds"}
	for _, c := range columns {
		head = append(head, c.title)
	}
	var body [][]string
	for _, s := range p.mainScenarios() {
		row := []string{s.role + ": " + faultKinds[s.fault].title}
		for _, c := range columns {
			text, _ := p[seriesKey{s.base, c.server}].cell(c.client, lost)
			row = append(row, text)
		}
		body = append(body, row)
	}
	printTable(w, head, body)
}

// mainScenarios returns the scenarios of the suite main that were measured with coordd.
func (p report) mainScenarios() (all []scenario) {
	for _, name := range suites["main"] {
		if s, err := parseScenario(name); err == nil && p[seriesKey{name, coorddServer}] != nil {
			all = append(all, s)
		}
	}
	return all
}

func printTable(w io.Writer, head []string, body [][]string) {
	if len(body) == 0 {
		return
	}
	aligned := tabwriter.NewWriter(w, 0, 0, 1, ' ', 0)
	for _, row := range append([][]string{head, slices.Repeat([]string{"---"}, len(head))}, body...) {
		fmt.Fprintf(aligned, "| %s\t|\n", strings.Join(row, "\t| "))
	}
	_ = aligned.Flush() // there is no other place to report to
	fmt.Fprintln(w)
}
