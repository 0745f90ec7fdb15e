package manual

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foreignMessages are printed by coordd, but come from gRPC, Go's library or the kernel.
var foreignMessages = []string{
	"x509: certificate is valid for",
	"invalid gRPC request content-type",
	"404 (Not Found)",
}

// People search the manual for the text of an error. So each message in the first column of a table of messages must be
// one that the product prints.
func TestQuotedMessagesExist(t *testing.T) {
	const page = "docs/troubleshooting.md"
	var (
		table = regexp.MustCompile(`(?m)^\| message \|.*\n(?:\|.*\n)+`)
		span  = regexp.MustCompile("`([^`]+)`")
	)
	texts, checked := productTexts(t), 0
	for row := range strings.Lines(strings.Join(table.FindAllString(read(t, page), -1), "")) {
		for _, m := range span.FindAllStringSubmatch(strings.Split(row, "|")[1], -1) {
			checked++
			if !strings.Contains(texts, m[1]) && !slices.Contains(foreignMessages, m[1]) {
				t.Errorf("%s quotes %q, which no string of the product contains", page, m[1])
			}
		}
	}
	if checked < 30 {
		t.Errorf("found only %d messages in the tables", checked)
	}
}

// productTexts returns the Go files of the product without their comment lines, and with adjacent strings joined.
func productTexts(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "tests", "tools", "examples", "testdata"}, d.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		for line := range strings.Lines(read(t, name)) {
			if line = strings.TrimSpace(line); strings.Contains(line, `"`) && !strings.HasPrefix(line, "//") {
				all.WriteString(line + "\n")
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer("\"+\n\"", "", "\" +\n\"", "").Replace(all.String())
}
