package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"strconv"
	"strings"
)

// hole stands for a part of a text that is only known when the program runs.
const hole = "\x00"

var (
	// ownQuoting matches an escaped apostrophe for a shell.
	ownQuoting = regexp.MustCompile(`'\\''|'"'"'`)
	// bareArgument matches a suggested command up to a string that is put into it.
	bareArgument = regexp.MustCompile("(`|\\b(run|with):? |^ +)coordd( [a-z-]+)+[ =]['\"]?(%[sq]|" + hole + ")")
	// noName matches the commands into which no name gets: the examples of help, the pages of the manual, and the
	// option of a source of a rebuild, which is quoted already.
	noName = regexp.MustCompile(`^  coordd [a-z]+ ` + hole + `$|coordd (manual|rebuild) ` + hole)
	// quotingCall matches the functions that quote for shells.
	quotingCall = regexp.MustCompile(`keytext\.(Command|Operands|WithFlags)\(`)
)

// shellRule reports quoting for shells outside package keytext. It also reports a call or a concatenation that puts a
// string into a suggested command of coordd, and nowhere uses that package. It follows no variable.
func shellRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || within(f.dir, "pkg/keytext") || within(f.dir, "internal/archtest") {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			parts := textsOf(n)
			for _, part := range parts {
				text := noName.ReplaceAllString(template(part), "")
				if ownQuoting.MatchString(text) || bareArgument.MatchString(text) && !quotes(n) {
					report(Finding{f.path, t.line(n.Pos()), "shell", "a name gets into a command without package keytext",
						"people paste suggested commands, and a name may contain the syntax of a shell",
						"use keytext.Command, Operands or WithFlags in this expression"})
					return false
				}
				if bareArgument.MatchString(text) {
					return false
				}
			}
			return true
		})
	}
}

// textsOf returns the arguments of a call, or n itself if it may be a concatenation.
func textsOf(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.CallExpr:
		return n.Args
	case *ast.BinaryExpr:
		return []ast.Expr{n}
	}
	return nil
}

// template returns the text of a literal or a concatenation, with a hole for each other operand.
func template(x ast.Expr) string {
	if sum, ok := x.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return template(sum.X) + template(sum.Y)
	}
	if lit, ok := x.(*ast.BasicLit); ok && lit.Kind == token.STRING {
		text, _ := strconv.Unquote(lit.Value) // the parser has accepted it
		return strings.ReplaceAll(text, hole, "")
	}
	return hole
}

// quotes reports whether an expression calls a function that quotes for shells.
func quotes(n ast.Node) bool { return quotingCall.MatchString(types.ExprString(n.(ast.Expr))) }
