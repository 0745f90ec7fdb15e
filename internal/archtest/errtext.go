package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// searchedAnyway has what any package may search for in the text of an error, as it is written there, by reason.
var searchedAnyway = map[string][]string{
	"gRPC and protojson have no values for these errors": {
		"trying to send message larger", "message larger", "larger than max", "unknown service", "while dialing",
		"connection error: desc = ", "error reading server preface: ", "invalid value for bytes",
		"dial tcp",          // gRPC keeps only the text of a net.OpError
		"exit.HTTPNotFound", // gRPC reports that status as Unimplemented
	},
	"crypto/tls has no values for these errors, or gRPC drops them": {
		"signed by unknown authority", "expired", "x509: ", "remote error: tls: ", "didn't provide a certificate",
		"certificate", "tls: bad record MAC",
	},
	"package flag has no value for this error":                     {"flag provided but not defined: -"},
	"cobra has no value for this error":                            {"unknown command ", `\nDid you mean`},
	"the commands have hints for the texts of gRPC and crypto/tls": {"h.text"},
	"a text is shortened for people":                               {"line", `\n`, ": "},
}

// maySearch are the directories to which errtextRule does not apply.
var maySearch = []string{"api/errs", "internal/base/errtext", "internal/test"}

var (
	searchFunction = regexp.MustCompile(`^strings\.(Contains|Has(Pre|Suf)fix|Cut(Prefix|Suffix)?|(Last)?Index)$`)
	errorText      = regexp.MustCompile(`\.((Get)?Error|Message)\(\)|errtext\.Message\(|fmt\.Sprint\(\S*[eE]rr\)|errs\.NotReady`)
)

// errtextRule reports searches in the texts of errors, and comparisons of such texts with literals. It follows a
// variable to its declaration, but not into other functions.
func errtextRule(t *Tree, report func(Finding)) {
	allowed := slices.Concat(slices.Collect(maps.Values(searchedAnyway))...)
	for _, f := range t.files {
		if !t.product(f) || slices.ContainsFunc(maySearch, func(top string) bool { return within(f.path, top) }) {
			continue
		}
		for n := range ast.Preorder(f.syntax) {
			text, part := search(n)
			if text == nil || !isErrorText(text) && !isErrorText(part) {
				continue
			}
			if source := strings.Trim(types.ExprString(part), `"`); source != "" && !slices.Contains(allowed, source) {
				report(Finding{f.path, t.line(n.Pos()), "errtext", "the text of an error is searched for " + source,
					"rewording a message must not change behaviour",
					"use errors.Is, or a function of internal/base/errtext; add the text of a library to searchedAnyway"})
			}
		}
	}
}

// search returns the operands of n if it searches a string, or compares one with a literal.
func search(n ast.Node) (text, part ast.Expr) {
	switch n := n.(type) {
	case *ast.CallExpr:
		if len(n.Args) == 2 && searchFunction.MatchString(types.ExprString(n.Fun)) {
			return n.Args[0], n.Args[1]
		}
	case *ast.BinaryExpr:
		if lit, ok := n.Y.(*ast.BasicLit); ok && lit.Kind == token.STRING && (n.Op == token.EQL || n.Op == token.NEQ) {
			return n.X, n.Y
		}
	}
	return nil, nil
}

// isErrorText reports whether x is the text of an error, or a variable that is declared with one.
func isErrorText(x ast.Expr) bool {
	values := []ast.Expr{x}
	if id, ok := x.(*ast.Ident); ok && id.Obj != nil {
		if decl, ok := id.Obj.Decl.(*ast.AssignStmt); ok {
			values = decl.Rhs
		}
	}
	return slices.ContainsFunc(values, func(v ast.Expr) bool { return errorText.MatchString(types.ExprString(v)) })
}
