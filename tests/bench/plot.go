package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// Sizes in the plot, in pixels.
const (
	margin      = 20
	panelWidth  = 430
	titleHeight = 44
	labelWidth  = 150
	barWidth    = 200 // of the largest value
	lineHeight  = 22
)

// The plot has a background of its own, because a page's theme may differ from that of the browser.
const plotStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 }
.title { font-weight: 600; font-size: 14px }
.note { font-size: 12px; fill: #59636e }
.back { fill: #ffffff } .own { fill: #0969da } .other { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9198a1 }
  .back { fill: #0d1117 } .own { fill: #4493f8 } .other { fill: #6e7681 }
}
</style>
`

// plot returns an SVG image with a panel for each headline, and for each other row in which the first system is behind.
// It returns "" if none of them has a value. The caption is its last line.
func (r *report) plot(caption string) string {
	var panels []string
	for _, line := range summaryRows {
		if p := r.panel(line); p != "" && (line.headline || r.isBehind(line)) {
			panels = append(panels, p)
		}
	}
	if len(panels) == 0 {
		return ""
	}
	panelHeight := titleHeight + len(r.systems)*lineHeight + margin
	width, height := 2*margin+min(2, len(panels))*panelWidth, margin+(len(panels)+1)/2*panelHeight+lineHeight
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n", width, height)
	b.WriteString("<title>Medians of the benchmark</title>\n" + plotStyle + `<rect class="back" width="100%" height="100%" rx="6"/>` + "\n")
	for i, p := range panels {
		fmt.Fprintf(&b, "<g transform=\"translate(%d %d)\">\n%s</g>\n", margin+i%2*panelWidth, margin+i/2*panelHeight, p)
	}
	fmt.Fprintf(&b, `<text class="note" x="%d" y="%d">%s</text>`+"\n", margin, height-margin+4, html.EscapeString(caption))
	return b.String() + "</svg>\n"
}

// isBehind reports whether another server has a better value in a row than the first system.
func (r *report) isBehind(line row) bool {
	own, hasOwn := r.value(line, r.systems[0])
	return hasOwn && slices.ContainsFunc(r.systems, func(s *system) bool {
		other, hasOther := r.value(line, s)
		switch {
		case !hasOther || s.server == r.systems[0].server:
			return false
		case line.higherIsBetter():
			return other > own
		}
		return other < own
	})
}

// panel returns the bars of a row, which begin at zero. Those of the first system's server have a colour.
func (r *report) panel(line row) string {
	var largest float64
	for _, s := range r.systems {
		v, _ := r.value(line, s)
		largest = max(largest, v)
	}
	if largest == 0 {
		return ""
	}
	better := "less"
	if line.higherIsBetter() {
		better = "more"
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<text class="title" y="14">%s</text><text class="note" y="31">%s is better</text>`+"\n", html.EscapeString(line.title), better)
	y := titleHeight
	for _, s := range r.systems {
		v, ok := r.value(line, s)
		if !ok {
			continue
		}
		class, length := "other", v/largest*barWidth
		if s.server == r.systems[0].server {
			class = "own"
		}
		fmt.Fprintf(&b, `<text y="%d">%s</text><rect class="%s" x="%d" y="%d" width="%.1f" height="15"/><text x="%.1f" y="%[1]d">%[8]s</text>`+"\n",
			y+12, html.EscapeString(s.title), class, labelWidth, y, length, labelWidth+length+6, number(v))
		y += lineHeight
	}
	return b.String()
}
