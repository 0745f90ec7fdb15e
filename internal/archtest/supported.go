package archtest

import (
	"regexp"
	"strings"
)

// supported matches the directories of the packages that docs/go.md offers to programs.
var supported = regexp.MustCompile(`^(api(/.*)?|` +
	`client(/(cache|concurrency(/group|/recipe)?|discovery|leasing|mirror|namespace|ordering|typed))?|` +
	`embed(/coorddtest|/offsite)?|checks|console|snapshot|pkg/trace)$`)

// unsupportedMark is the second paragraph in the comment of each other package that programs can import. The first
// paragraph states the purpose, because lists of packages show only the first sentence.
const unsupportedMark = "This package is not a supported API: programs should use client or embed."

// supportedRule reports packages that programs can import but should not, unless their comment says so.
func supportedRule(t *Tree, report func(Finding)) {
	marked := map[string]bool{}
	for _, f := range t.files {
		if !t.product(f) || !f.importable() || supported.MatchString(f.dir) {
			continue
		}
		_, rest, _ := strings.Cut(f.syntax.Doc.Text(), "\n\n")
		marked[f.dir] = marked[f.dir] || strings.HasPrefix(rest, unsupportedMark)
	}
	for dir, ok := range marked {
		if !ok {
			report(Finding{dir, 0, "supported", "no mark in the package comment", "go doc must show which packages are for programs",
				"state the purpose first, and make this the second paragraph: " + unsupportedMark})
		}
	}
}

// importable reports whether another module can import the file's package.
func (f *file) importable() bool {
	return f.syntax.Name.Name != "main" && !strings.Contains("/"+f.dir+"/", "/internal/")
}
