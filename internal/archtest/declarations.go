package archtest

import (
	"go/ast"
	"go/token"
	"path"
	"strings"
	"unicode"
)

// initRule reports init functions, also in tests.
func initRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if f.generated {
			continue
		}
		for _, d := range f.syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name == "init" {
				report(Finding{f.path, t.line(fn.Pos()), "init", "func init",
					"an init function runs in every program that imports the package, in an order that is hard to see",
					"use a constructor, or write the table as a literal"})
			}
		}
	}
}

// processWide are files whose state belongs to the whole process, with the reason.
var processWide = map[string]string{
	"pkg/vfs/scratch.go": "a signal ends all users of temporary copies",
}

// globalsRule reports package variables without an initial value, because they wait for an
// assignment. Exceptions are variables of commands, which the linker may set, variables with the
// directive go:embed, and arrays, which may be tables of zeros.
func globalsRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || f.generated || !isLibrary(f.dir) || processWide[f.path] != "" {
			continue
		}
		for _, d := range f.syntax.Decls {
			gen, ok := d.(*ast.GenDecl)
			if !ok || gen.Tok != token.VAR {
				continue
			}
			for _, s := range gen.Specs {
				v := s.(*ast.ValueSpec)
				a, isArray := v.Type.(*ast.ArrayType)
				zeros := isArray && a.Len != nil
				if len(v.Values) == 0 && !zeros && v.Names[0].Name != "_" && !embedded(gen.Doc) && !embedded(v.Doc) {
					report(Finding{f.path, t.line(v.Pos()), "globals", "package variable " + v.Names[0].Name + " without a value",
						"package variables are for sentinel errors, tables and compile-time checks; all servers in a process share their state",
						"move it into the struct that owns it"})
				}
			}
		}
	}
}

func embedded(doc *ast.CommentGroup) bool {
	if doc == nil {
		return false
	}
	for _, c := range doc.List {
		if strings.HasPrefix(c.Text, "//go:embed ") {
			return true
		}
	}
	return false
}

// namesForbidden are words without a meaning of their own.
var namesForbidden = []string{"manager", "helper", "util"}

// packagesNamed are packages whose names may contain such a word, with the reason.
var packagesNamed = map[string]string{
	"pkg/idutil": "users know this name from etcd's packages",
}

const (
	namesWhy = "the word does not describe a purpose, so unrelated code collects there"
	namesDo  = "choose a name that describes the purpose, or split it by purpose"
)

// namesRule reports forbidden words in the names of packages, files and declarations.
func namesRule(t *Tree, report func(Finding)) {
	dirs := map[string]bool{}
	for _, f := range t.files {
		if f.generated {
			continue
		}
		if !dirs[f.dir] && packagesNamed[f.dir] == "" {
			for _, bad := range namesForbidden {
				if strings.Contains(path.Base(f.dir), bad) {
					report(Finding{f.dir, 0, "names", "package " + f.dir, namesWhy, namesDo})
				}
			}
		}
		dirs[f.dir] = true
		if hasForbiddenWord(strings.TrimSuffix(path.Base(f.path), ".go")) {
			report(Finding{f.path, 0, "names", "file " + f.path, namesWhy, namesDo})
		}
		for _, id := range declared(f.syntax) {
			ofTesting := id.Name == "Helper" && (f.test || f.dir == "internal/test/must") // a method of testing.TB
			if hasForbiddenWord(id.Name) && !ofTesting {
				report(Finding{f.path, t.line(id.Pos()), "names", "the name " + id.Name, namesWhy, namesDo})
			}
		}
	}
}

// declared returns the identifiers that a file declares, at any depth.
func declared(syntax *ast.File) []*ast.Ident {
	var ids []*ast.Ident
	ast.Inspect(syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			ids = append(ids, n.Name)
		case *ast.TypeSpec:
			ids = append(ids, n.Name)
		case *ast.ValueSpec:
			ids = append(ids, n.Names...)
		case *ast.Field:
			ids = append(ids, n.Names...)
		case *ast.AssignStmt:
			for _, e := range n.Lhs {
				if id, ok := e.(*ast.Ident); ok && n.Tok == token.DEFINE {
					ids = append(ids, id)
				}
			}
		}
		return true
	})
	return ids
}

// hasForbiddenWord reports whether a name contains one of namesForbidden, in singular or plural.
func hasForbiddenWord(name string) bool {
	for _, w := range words(name) {
		for _, bad := range namesForbidden {
			if w == bad || w == bad+"s" {
				return true
			}
		}
	}
	return false
}

// words splits a name at underscores and capitals into lower-case words. For example,
// newHTTPServer_test becomes new, http, server, test.
func words(name string) []string {
	var list []string
	rs := []rune(name)
	start := 0
	cut := func(end int) {
		if end > start {
			list = append(list, strings.ToLower(string(rs[start:end])))
		}
		start = end
	}
	for i, r := range rs {
		switch {
		case r == '_':
			cut(i)
			start = i + 1
		case unicode.IsUpper(r) && i > 0 && (unicode.IsLower(rs[i-1]) || i+1 < len(rs) && unicode.IsLower(rs[i+1])):
			cut(i)
		}
	}
	cut(len(rs))
	return list
}
