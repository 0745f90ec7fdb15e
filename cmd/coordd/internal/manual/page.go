package manual

import (
	"regexp"
	"slices"
	"strings"
)

var (
	heading      = regexp.MustCompile(`^(#+) (.*\S)`)
	punctuation  = regexp.MustCompile(`[^\w -]`)
	formerAnchor = regexp.MustCompile(`<a id="([\w-]+)"></a>\s*`)
	link         = regexp.MustCompile(`\]\(([^):]+)\)`)
)

// page is a parsed page of the manual.
type page struct {
	sections []section
}

// section is a heading with the text up to the next heading of any level.
type section struct {
	level  int
	title  string
	anchor string
	former []string // the anchors that earlier releases cite
	text   string
}

// parse splits a page at its headings.
func parse(text string) page {
	var p page
	var former []string
	inCode := false
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inCode = !inCode
		}
		if m := heading.FindStringSubmatch(line); m != nil && !inCode {
			anchor := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[2]), ""), " ", "-")
			p.sections = append(p.sections, section{
				level:  len(m[1]),
				title:  m[2],
				anchor: anchor,
				former: former,
			})
			former = nil
		}
		for _, m := range formerAnchor.FindAllStringSubmatch(line, -1) {
			former = append(former, m[1])
		}
		if len(p.sections) > 0 {
			p.sections[len(p.sections)-1].text += line
		}
	}
	return p
}

// find returns the section with an anchor, followed by its subsections.
func (p page) find(anchor string) (text string, found bool) {
	i := slices.IndexFunc(p.sections, func(s section) bool {
		return s.anchor == anchor || slices.Contains(s.former, anchor)
	})
	if i < 0 {
		return "", false
	}
	text = p.sections[i].text
	for _, s := range p.sections[i+1:] {
		if s.level <= p.sections[i].level {
			break
		}
		text += s.text
	}
	return formerAnchor.ReplaceAllString(text, ""), true
}

// anchors returns the anchors of all headings.
func (p page) anchors() (all []string) {
	for _, s := range p.sections {
		all = append(all, s.anchor)
	}
	return all
}
