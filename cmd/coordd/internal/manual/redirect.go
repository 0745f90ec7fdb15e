package manual

import (
	"strings"
	"sync"
)

// redirectTable maps former names to newer ones, which may have moved again. A name is PAGE or PAGE#ANCHOR.
type redirectTable map[string]string

// redirects returns the table of the manual.
var redirects = sync.OnceValue(func() redirectTable {
	table := redirectTable{}
	for _, row := range redirectRows() {
		table[row[0]] = row[1]
	}
	return table
})

// redirectRows returns the fields of each row in docs/redirects.txt.
func redirectRows() [][]string {
	text, _ := file("redirects.txt")
	return rows(text)
}

// rows returns the fields of each line that is neither empty nor a comment.
func rows(text string) (all [][]string) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) > 0 && !strings.HasPrefix(line, "#") {
			all = append(all, fields)
		}
	}
	return all
}

// follow returns the newer name of a page or a section. A section without a row has moved with its page.
func (t redirectTable) follow(page, anchor string) (target string, found bool) {
	if target, found := t[page+"#"+anchor]; found {
		return target, true
	}
	target, found = t[page]
	if !found || anchor == "" {
		return target, found
	}
	newPage, _, _ := strings.Cut(target, "#")
	return newPage + "#" + anchor, true
}

// forwardingMark is the line that begins the forwarding links of a page.
const forwardingMark = "<!-- The alerts of 0.6.0 link to these anchors. -->\n"

// withoutForwarding returns the text of a page without its forwarding links.
func withoutForwarding(text string) string {
	if before, _, found := strings.Cut(text, forwardingMark); found {
		return strings.TrimSuffix(before, "\n")
	}
	return text
}
