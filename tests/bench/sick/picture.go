package main

import (
	"errors"
	"fmt"
	"strings"
)

// The layout of the picture, in pixels.
const (
	margin     = 16
	panelWidth = 420
	labelWidth = 165
	longestBar = 210
	barPitch   = 12
	rowPitch   = 46
	panelTop   = 100
)

// The picture has its own background, because a page may be dark while the browser prefers light.
const pictureHead = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" font-family="Helvetica, Arial, sans-serif" font-size="13">
<title>%[3]s</title>
<style>
.page { fill: #fff } text { fill: #1f2328 }
@media (prefers-color-scheme: dark) { .page { fill: #0d1117 } text { fill: #e6edf3 } }
</style>
<rect class="page" width="100%%" height="100%%" rx="6"/>
<text x="%[4]d" y="28" font-size="16" font-weight="bold">%[3]s</text>
`

// picture returns an SVG image of the lost seconds, with a panel for each role.
func (p report) picture() (string, error) {
	scenarios := p.mainScenarios()
	if len(scenarios) == 0 {
		return "", errors.New("the picture needs results of the suite main, with the servers coordd and etcd")
	}
	span := p[seriesKey{scenarios[0].base, coorddServer}][0].Setup.Seconds
	var b strings.Builder
	x := margin
	for _, c := range columns {
		fmt.Fprintf(&b, `<rect x="%d" y="44" width="12" height="12" fill="%s"/><text x="%d" y="55">%s</text>`+"\n", x, c.color, x+18, c.title)
		x += 46 + 6*len(c.title)
	}
	height := 0
	for i, role := range []string{leader, follower} {
		x, y := margin+i*panelWidth+labelWidth, panelTop
		fmt.Fprintf(&b, `<text x="%d" y="%d" font-weight="bold">Sick %s</text>`+"\n", x, y-12, role)
		for _, s := range scenarios {
			if s.role != role {
				continue
			}
			if err := p.drawBars(&b, s, x, y, span); err != nil {
				return "", err
			}
			y += rowPitch
		}
		height = max(height, y)
	}
	title := fmt.Sprintf("Seconds that clients lose while one of three members is sick for %g s (less is better)", span)
	return fmt.Sprintf(pictureHead, margin+2*panelWidth, height+margin/2, title, margin) + b.String() + "</svg>\n", nil
}

// drawBars draws the label and the bars of a scenario. The first bar starts at x and y.
func (p report) drawBars(b *strings.Builder, s scenario, x, y int, span float64) error {
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n", x-8, y+barPitch+9, faultKinds[s.fault].title)
	for _, c := range columns {
		rounds := p[seriesKey{s.base, c.server}]
		v, ok := rounds.value(c.client, lost)
		if !ok || rounds[0].Setup.Seconds != span {
			return fmt.Errorf("the picture needs a result of %s on %s, measured for %g s", s.base, c.server, span)
		}
		width := max(1, v/span*longestBar)
		fmt.Fprintf(b, `<rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>`, x, y, width, barPitch-2, c.color)
		fmt.Fprintf(b, `<text x="%.1f" y="%d" font-size="11">%.1f</text>`+"\n", float64(x)+width+4, y+9, v)
		y += barPitch
	}
	return nil
}
