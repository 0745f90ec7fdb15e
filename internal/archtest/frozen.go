package archtest

import (
	"fmt"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// supported matches the directories of the packages that docs/go.md offers to programs.
var supported = regexp.MustCompile(`^((api|client)(/.*)?|embed(/coorddtest|/offsite)?|checks|console|snapshot|pkg/trace)$`)

// unsupportedMark is the second paragraph in the comment of each other package that programs can import. The first
// paragraph states the purpose, because lists of packages show only the first sentence.
const unsupportedMark = "This package is not a supported API: programs should use client or embed."

// frozenExports has the number of exported names of each unsupported package, with methods and fields. A number is
// enough, because tests/releases lets no released name disappear.
var frozenExports = map[string]int{
	".":                      1,
	"apply":                  102,
	"apply/check":            10,
	"auth":                   65,
	"cmd/coordd/bench":       60,
	"cmd/coordd/ctl":         15,
	"cmd/coordd/tracing":     4,
	"datadir":                49,
	"docs":                   1,
	"embed/inproc":           15,
	"lease":                  85,
	"member":                 96,
	"mvcc":                   90,
	"mvcc/backend":           206,
	"mvcc/index":             48,
	"mvcc/query":             10,
	"peer":                   114,
	"pkg/backoff":            5,
	"pkg/budget":             44,
	"pkg/clock":              5,
	"pkg/featuregate":        20,
	"pkg/idutil":             3,
	"pkg/interval":           18,
	"pkg/raftcodec":          6,
	"pkg/schedule":           10,
	"pkg/transport":          84,
	"pkg/usertext":           7,
	"pkg/verify":             6,
	"pkg/vfs":                82,
	"pkg/wait":               13,
	"proxy":                  23,
	"proxy/tcp":              12,
	"raftnode":               119,
	"recovery":               41,
	"recovery/etcdwal":       23,
	"server":                 201,
	"server/access":          24,
	"server/audit":           11,
	"server/backup":          26,
	"server/founding":        37,
	"server/httpapi":         31,
	"server/httpapi/gateway": 13,
	"server/integrity":       38,
	"server/lessor":          51,
	"server/lock":            42,
	"server/membership":      135,
	"server/retention":       11,
	"server/rpc":             189,
	"snap":                   22,
	"wal":                    54,
	"watch":                  78,
}

// frozenRule reports unsupported packages that lack the mark, or whose number of exported names has changed.
func frozenRule(frozen map[string]int) rule {
	return func(t *Tree, report func(Finding)) {
		names, marked := map[string]map[string]bool{}, map[string]bool{}
		for _, f := range t.files {
			pkg := f.syntax.Name.Name
			if !t.product(f) || pkg == "main" || supported.MatchString(f.dir) || strings.Contains("/"+f.dir+"/", "/internal/") {
				continue
			}
			if names[f.dir] == nil {
				names[f.dir] = map[string]bool{}
			}
			addNames(names[f.dir], f.syntax)
			_, rest, _ := strings.Cut(f.syntax.Doc.Text(), "\n\n")
			marked[f.dir] = marked[f.dir] || strings.HasPrefix(rest, unsupportedMark)
		}
		for dir, set := range names {
			if len(set) != frozen[dir] {
				report(Finding{dir, 0, "frozen", fmt.Sprintf("%d exported names instead of %d", len(set), frozen[dir]),
					"each released name must stay, even in a package that programs should not use",
					"unexport new names, or move them to an internal package; after a removal, lower the number in frozenExports"})
			}
			if !marked[dir] {
				report(Finding{dir, 0, "frozen", "no mark in the package comment", "go doc must show which packages are for programs",
					"state the purpose first, and make this the second paragraph: " + unsupportedMark})
			}
		}
	}
}

// addNames adds the exports of a file to a set, with the fields of structs and the methods of interfaces.
func addNames(set map[string]bool, syntax *ast.File) {
	for _, e := range exports(syntax) {
		for _, name := range append(e.group, e.name()) {
			set[name] = true
		}
	}
	var typ string
	ast.Inspect(syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl, *ast.FuncType, *ast.ValueSpec:
			return false
		case *ast.TypeSpec:
			typ = n.Name.Name
			return n.Name.IsExported()
		case *ast.Field:
			if n.Names == nil { // an embedded type counts once
				set[typ+"."+types.ExprString(n.Type)] = true
			}
			for _, id := range n.Names {
				if id.IsExported() {
					set[typ+"."+id.Name] = true
				}
			}
			return slices.ContainsFunc(n.Names, (*ast.Ident).IsExported)
		}
		return true
	})
}
