package manual

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

var forward = flag.Bool("forward", false, "write the forwarding links of the pages that releases cite")

const docsDir = "../../../../docs/"

// Each cited page ends with exactly the forwarding links that its citations need.
func TestForwardingLinksAreCurrent(t *testing.T) {
	for page, anchors := range citedAnchors(t) {
		path := docsDir + page + ".md"
		data, err := os.ReadFile(path)
		if !errors.Is(err, fs.ErrNotExist) {
			must.OK(t, err)
		}
		want := withoutForwarding(string(data))
		if links := forwardingLinks(t, page, anchors); links != "" {
			want = strings.TrimPrefix(want+"\n"+forwardingMark+links, "\n")
		}
		if want == string(data) {
			continue
		}
		if *forward {
			must.OK(t, os.WriteFile(path, []byte(want), 0o644))
		} else {
			t.Errorf("%s is outdated; run: go test ./cmd/coordd/internal/manual -run Forwarding -forward", path)
		}
	}
}

func TestStubsAndTheirLinksAreHidden(t *testing.T) {
	for page := range citedAnchors(t) {
		text := must.Get(Read(page))(t)
		if strings.Contains(text, forwardingMark) {
			t.Errorf("%s prints its forwarding links", page)
		}
	}
	offered := Search([]string{"moved"})
	for _, g := range Contents() {
		offered = append(offered, g.Pages...)
	}
	for _, e := range offered {
		if presentName(t, e.Name) != e.Name {
			t.Errorf("the manual offers the former name %s", e.Name)
		}
	}
}

// citedAnchors returns the anchors that releases cite, by page. The empty anchor stands for the whole page.
func citedAnchors(t *testing.T) map[string][]string {
	anchors := map[string][]string{}
	for _, row := range rows(readText(t, citationsFile)) {
		page, anchor, _ := strings.Cut(row[0], "#")
		page = strings.TrimSuffix(page, ".md")
		anchors[page] = append(anchors[page], anchor)
	}
	return anchors
}

// forwardingLinks returns the text that leads a browser from a page to what has left it, or "".
func forwardingLinks(t *testing.T, page string, anchors []string) string {
	var links []string
	for _, anchor := range anchors {
		name := page + "#" + anchor
		if anchor != "" && presentName(t, name) != name {
			links = append(links, fmt.Sprintf("<a id=%q></a>%s", anchor, presentLink(t, name)))
		}
	}
	text := ""
	if presentName(t, page) != page {
		text = "\nThis page has moved to " + presentLink(t, page) + ".\n"
	}
	if len(links) > 0 {
		text += "\n---\n\nOn other pages:\n" + strings.Join(links, ",\n") + ".\n"
	}
	return text
}

// presentLink returns a Markdown link to the text of a former name.
func presentLink(t *testing.T, name string) string {
	title := parse(must.Get(Read(name))(t)).sections[0].title
	page, anchor, _ := strings.Cut(presentName(t, name), "#")
	target := strings.TrimSuffix(page+".md#"+anchor, "#")
	return fmt.Sprintf("[%s](%s)", title, target)
}
