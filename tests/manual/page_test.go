package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// root is the directory of the repository.
const root = "../.."

func TestMain(m *testing.M) { cluster.Main(m) }

// read returns a file of the repository.
func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// block is a fenced block of a page.
type block struct{ language, text string }

// section is a part of a page that begins with a heading of the second level.
type section struct {
	heading string
	blocks  []block
}

var fenced = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// sections returns the sections of a page that have blocks of the given languages, with only these blocks.
func sections(t *testing.T, page string, languages ...string) []section {
	t.Helper()
	var all []section
	for text := range strings.SplitSeq(read(t, page), "\n## ") {
		var s section
		s.heading, _, _ = strings.Cut(text, "\n")
		for _, m := range fenced.FindAllStringSubmatch(text, -1) {
			if slices.Contains(languages, m[1]) {
				s.blocks = append(s.blocks, block{m[1], m[2]})
			}
		}
		if len(s.blocks) > 0 {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		t.Fatalf("%s has no blocks of the languages %q", page, languages)
	}
	return all
}

// words returns a text with single spaces between its words.
func words(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestCodeIsPartOfExamples(t *testing.T) {
	files := []string{
		"tests/manual/example_test.go", "console/example_test.go",
		"examples/store/main.go", "examples/cluster/main.go", "examples/node/main.js",
	}
	for _, page := range []string{"README.md", "docs/locks.md", "docs/embedding.md"} {
		for _, s := range sections(t, page, "go", "js") {
			for _, b := range s.blocks {
				if !slices.ContainsFunc(files, func(f string) bool { return strings.Contains(words(read(t, f)), words(b.text)) }) {
					t.Errorf("%s, %s: this code is in none of %q:\n%s", page, s.heading, files, b.text)
				}
			}
		}
	}
}

// pages returns the paths of the pages in docs.
func pages(t *testing.T) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil || len(all) == 0 {
		t.Fatalf("found no pages: %v", err)
	}
	for i, path := range all {
		all[i] = "docs/" + filepath.Base(path)
	}
	return all
}

func TestReadmeListsAllPages(t *testing.T) {
	_, table, _ := strings.Cut(read(t, "README.md"), "\n## Documentation\n")
	for _, page := range pages(t) {
		if !strings.Contains(table, "("+page+")") {
			t.Errorf("the table of pages in README.md lacks %s", page)
		}
	}
}

func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]+))?\)`) // relative links, which have no colon
	for _, page := range append(pages(t), "README.md", "SECURITY.md", "CONTRIBUTING.md") {
		for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(read(t, page), ""), -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(filepath.Join(root, target)); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if m[2] != "" && !slices.Contains(anchors(read(t, target)), m[2]) {
				t.Errorf("%s: %s has no heading #%s", page, target, m[2])
			}
		}
	}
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
