package archtest

import (
	"cmp"
	"fmt"
	"go/ast"
)

// longFunctions are the functions above the limit, as "path name", with the reason. There may be at
// most maxLong.
var longFunctions = map[string]string{}

// The limits count statements instead of lines, so that packing code into fewer lines gains nothing.
const (
	maxFile     = 400
	maxFunction = 70
)

// maxLong limits the number of entries in longFunctions.
const maxLong = 3

// sizeRule reports long files and functions, except in tests and generated files.
func sizeRule(long map[string]string) rule {
	return func(t *Tree, report func(Finding)) {
		if len(long) > maxLong {
			report(Finding{"internal/archtest/size.go", 0, "size", fmt.Sprintf("%d exceptions for long functions", len(long)),
				"exceptions are only for the few places where the rule makes code worse", fmt.Sprintf("keep at most %d", maxLong)})
		}
		for _, f := range t.files {
			if f.test || f.generated {
				continue
			}
			if size := statements(f.syntax); size > maxFile {
				report(Finding{f.path, 0, "size", fmt.Sprintf("%d statements", size),
					fmt.Sprintf("a file should contain one idea; the limit is %d statements", maxFile), "split it by idea"})
			}
			for _, d := range f.syntax.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && fn.Body != nil {
					checkFunction(t, f, fn, long, report)
				}
			}
		}
	}
}

func checkFunction(t *Tree, f *file, fn *ast.FuncDecl, long map[string]string, report func(Finding)) {
	size := statements(fn.Body)
	_, excepted := long[f.path+" "+fn.Name.Name]
	switch {
	case excepted && size <= maxFunction:
		report(Finding{f.path, t.line(fn.Pos()), "size", fmt.Sprintf("unneeded exception for func %s, which has %d statements", fn.Name.Name, size),
			"unneeded exceptions hide the others", "remove it from longFunctions in internal/archtest/size.go"})
	case !excepted && size > maxFunction:
		report(Finding{f.path, t.line(fn.Pos()), "size", fmt.Sprintf("func %s has %d statements", fn.Name.Name, size),
			fmt.Sprintf("a long function is hard to understand; the limit is %d statements", maxFunction), "split it into steps"})
	}
}

// statements returns the number of statements in a node. The result does not depend on the layout: a parallel
// assignment or declaration counts once for each value, and a statement in the header of an if counts like any other.
// A declaration of a type or a function counts as one statement.
func statements(root ast.Node) int {
	count := 0
	for n := range ast.Preorder(root) {
		switch n := n.(type) {
		case *ast.AssignStmt:
			count += len(n.Rhs)
		case *ast.ValueSpec:
			count += cmp.Or(len(n.Values), len(n.Names))
		case *ast.BlockStmt, *ast.DeclStmt, *ast.LabeledStmt:
			// Only their contents count.
		case ast.Stmt, *ast.TypeSpec, *ast.FuncDecl:
			count++
		}
	}
	return count
}
