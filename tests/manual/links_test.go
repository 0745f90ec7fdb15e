package manual

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestReadmeListsAllPages(t *testing.T) {
	pages, err := fs.Glob(os.DirFS(root), "docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no pages: %v", err)
	}
	_, table, _ := strings.Cut(read(t, "README.md"), "\n## Documentation\n")
	for _, page := range pages {
		if !strings.Contains(table, "("+page+")") {
			t.Errorf("the table of pages in README.md lacks %s", page)
		}
	}
}

func TestLinks(t *testing.T) {
	for _, problem := range brokenLinks(t, os.DirFS(root)) {
		t.Error(problem)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	got := brokenLinks(t, fstest.MapFS{
		"docs/a.md": {Data: []byte("# A `b`\n[ok](#a-b) [ok](../main.go) [ok](https://x/y) [x](b.md) [x](a.md#c)")},
		"main.go":   {Data: []byte("docs/a.md#a-b. docs/a.md#d, (docs/e.md)")},
	})
	want := []string{
		"docs/a.md: docs/b.md does not exist",
		"docs/a.md: docs/a.md has no heading #c",
		"main.go: docs/a.md has no heading #d",
		"main.go: docs/e.md does not exist",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

var (
	link    = regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]+))?\)`) // relative links, which have no colon
	mention = regexp.MustCompile(`\b(docs/[\w-]+\.md)(?:#([\w-]+))?`)

	// sources matches the names of the files that can refer to a page.
	sources = regexp.MustCompile(`\.(md|go|proto|js|py|json|ya?ml|tpl|txt|env|service|sh|html)$|^(Makefile|Dockerfile)$`)
)

// brokenLinks returns the links of Markdown files, and the paths of pages in all sources, that lead nowhere.
func brokenLinks(t *testing.T, files fs.FS) []string {
	t.Helper()
	var problems []string
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || !sources.MatchString(d.Name()) || name == "tests/manual/links_test.go" || name == "cmd/coordd/manual_test.go":
			return nil
		}
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		check := func(target, anchor string) {
			if problem := checkLink(files, target, anchor); problem != "" {
				problems = append(problems, fmt.Sprintf("%s: %s %s", name, target, problem))
			}
		}
		text := string(data)
		if path.Ext(name) == ".md" {
			for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
				if m[1] == "" {
					check(name, m[2])
				} else {
					check(path.Join(path.Dir(name), m[1]), m[2])
				}
			}
			text = link.ReplaceAllString(text, "")
		}
		if strings.Contains(text, "docs/") { // much faster than the expression
			for _, m := range mention.FindAllStringSubmatch(text, -1) {
				check(m[1], m[2])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return problems
}

// checkLink returns what is wrong with a link to a file or directory, or "".
func checkLink(files fs.FS, target, anchor string) string {
	if _, err := fs.Stat(files, target); err != nil {
		return "does not exist"
	}
	if path.Ext(target) != ".md" && anchor == "" {
		return ""
	}
	data, err := fs.ReadFile(files, target)
	switch {
	case err != nil:
		return err.Error()
	case anchor == "" || slices.Contains(anchors(string(data)), anchor):
		return ""
	}
	return "has no heading #" + anchor
}

var (
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

// anchors returns the names by which links refer to the headings of a page.
func anchors(text string) []string {
	var all []string
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}
