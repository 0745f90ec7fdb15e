package manual

import (
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

var record = flag.Bool("record", false, "add the present pages and anchors to "+namesFile)

const (
	namesFile     = "testdata/names.txt"
	citationsFile = "../../../../tests/manual/released.txt"
)

func TestFollow(t *testing.T) {
	table := redirectTable{
		"old":        "new#part",
		"old#a":      "other#b",
		"kept#moved": "new",
	}
	for name, want := range map[string]string{
		"old":        "new#part",
		"old#a":      "other#b",
		"old#c":      "new#c",
		"kept#moved": "new",
		"kept#c":     "",
		"kept":       "",
	} {
		page, anchor, _ := strings.Cut(name, "#")
		if got, found := table.follow(page, anchor); got != want || found != (want != "") {
			t.Errorf("%s: got %q and %v, want %q", name, got, found, want)
		}
	}
}

func TestRedirectsAreValid(t *testing.T) {
	seen := map[string]bool{}
	for _, row := range redirectRows() {
		if len(row) != 2 || seen[row[0]] {
			t.Fatalf("the row %q must have two names, of which the first has no other row", row)
		}
		seen[row[0]] = true
	}
	for name := range seen {
		if _, found := inFile(name); found {
			t.Errorf("the redirect of %s hides a text with that name", name)
		}
		checkName(t, name)
	}
}

// Each name that the manual of a release has accepted still prints its text.
func TestReleasedNames(t *testing.T) {
	if *record {
		recordNames(t)
	}
	for _, row := range rows(readText(t, namesFile)) {
		checkName(t, row[0])
		for _, anchor := range row[1:] {
			checkName(t, row[0]+"#"+anchor)
		}
	}
}

// Each citation in a released message, alert or chart prints its text. A section that is still on its page needs no
// redirect.
func TestReleasedCitations(t *testing.T) {
	for _, row := range rows(readText(t, citationsFile)) {
		name := strings.Replace(row[0], ".md", "", 1)
		checkName(t, name)
		page, _, _ := strings.Cut(name, "#")
		newPage, _, _ := strings.Cut(redirects()[name], "#")
		if newPage == page {
			t.Errorf("a release cites %s: keep its anchor on the page, as the package comment describes", name)
		}
	}
}

func TestFormerNamesAreNotOffered(t *testing.T) {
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

func TestForwardingLinksAreHidden(t *testing.T) {
	if text := must.Get(Read("monitoring"))(t); strings.Contains(text, "(alerts.md#coorddapplylag)") {
		t.Error("the page monitoring prints its forwarding links")
	}
}

// checkName checks that a name, and its spelling as a citation, print the text at the end of its redirects.
func checkName(t *testing.T, name string) {
	t.Helper()
	present := presentName(t, name)
	want, found := inFile(present)
	if !found {
		t.Errorf("%s leads to %s, which does not exist: add a row to docs/redirects.txt", name, present)
		return
	}
	page, anchor, _ := strings.Cut(name, "#")
	cited := strings.TrimSuffix("docs/"+page+".md#"+anchor, "#")
	for _, spelling := range []string{name, cited} {
		got, err := Read(spelling)
		if got != want || !strings.HasPrefix(got, "#") || strings.Contains(got, "<a id") {
			t.Errorf("%s does not print %s: %v\n%s", spelling, present, err, got)
		}
	}
}

// presentName returns the name at the end of the redirects of a name.
func presentName(t *testing.T, name string) string {
	t.Helper()
	for range len(redirects()) + 1 {
		page, anchor, _ := strings.Cut(name, "#")
		target, found := redirects().follow(page, anchor)
		if !found {
			return name
		}
		name = target
	}
	t.Fatalf("the redirects of %s form a loop", name)
	return ""
}

// inFile returns the text that a name has without redirects.
func inFile(name string) (text string, found bool) {
	page, anchor, _ := strings.Cut(name, "#")
	text, err := file(page)
	if anchor == "" {
		return formerAnchor.ReplaceAllString(text, ""), err == nil
	}
	return parse(text).find(anchor)
}

// recordNames adds the present pages and anchors to the released ones.
func recordNames(t *testing.T) {
	old := readText(t, namesFile)
	anchors := map[string][]string{}
	for _, row := range rows(old) {
		anchors[row[0]] = row[1:]
	}
	for _, g := range Contents() {
		for _, p := range g.Pages {
			text := must.Get(file(p.Name))(t)
			anchors[p.Name] = append(anchors[p.Name], parse(text).anchors()...)
		}
	}
	comment, _, _ := strings.Cut(old, "\n")
	lines := []string{comment}
	for _, page := range slices.Sorted(maps.Keys(anchors)) {
		slices.Sort(anchors[page])
		lines = append(lines, page+" "+strings.Join(slices.Compact(anchors[page]), " "))
	}
	must.OK(t, os.WriteFile(namesFile, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

func readText(t *testing.T, name string) string {
	t.Helper()
	return string(must.Get(os.ReadFile(name))(t))
}
