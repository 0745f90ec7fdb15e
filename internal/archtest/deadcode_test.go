package archtest

import (
	"flag"
	"fmt"
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var deadcode = flag.String("deadcode", "", "module path and version of the program deadcode, without which its test is skipped")

// usersProgram returns the source of a program that uses each function and type of the supported packages. The tool
// deadcode starts only from programs, and counts the exported methods of these types as reachable.
func usersProgram(t *Tree) string {
	var imports, values strings.Builder
	for i, f := range t.files {
		if !t.product(f) || !f.importable() || !supported.MatchString(f.dir) || f.generated {
			continue
		}
		alias := fmt.Sprint("p", i)
		used := valuesOf(f.syntax, alias)
		if len(used) > 0 {
			fmt.Fprintf(&imports, "import %s %q\n", alias, module+"/"+f.dir)
			fmt.Fprintf(&values, "%s,\n", strings.Join(used, ",\n"))
		}
	}
	return fmt.Sprintf("package main\nimport \"reflect\"\n%s\nfunc main() {\nreflect.ValueOf([]any{\n%s}).Call(nil)\n}\n", &imports, &values)
}

// valuesOf returns an expression for each exported function and type of a file.
func valuesOf(syntax *ast.File, alias string) (values []string) {
	name := func(id *ast.Ident, parameters *ast.FieldList) string {
		if parameters == nil {
			return alias + "." + id.Name
		}
		return fmt.Sprintf("%s.%s[%s]", alias, id.Name, strings.Repeat("any,", parameters.NumFields()))
	}
	ast.Inspect(syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil && n.Name.IsExported() {
				values = append(values, name(n.Name, n.Type.TypeParams))
			}
			return false
		case *ast.TypeSpec:
			if n.Name.IsExported() {
				values = append(values, "new("+name(n.Name, n.TypeParams)+")")
			}
		}
		return true
	})
	return values
}

// Our programs or the supported packages reach each function of the product. The tool overlooks exported methods,
// which reflection could call, so usedRule checks those.
func TestNoDeadCode(t *testing.T) {
	if *deadcode == "" {
		t.Skip("the analysis takes a minute; run make check")
	}
	const root, users = "../..", "./bin/_users"
	tree, err := Load(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(root, users), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(filepath.Join(root, users)) }) // Git ignores it
	if err := os.WriteFile(filepath.Join(root, users, "main.go"), []byte(usersProgram(tree)), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "-C", root, "run", *deadcode, "./...", users)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	// Only tests call the helpers of tests, so these show that the analysis has worked.
	expected := 0
	for line := range strings.Lines(string(out)) {
		if within(line, "internal/test") || within(line, "internal/archtest") {
			expected++
		} else {
			t.Errorf("%s: delete it, or move it to the tests that use it", strings.TrimSpace(line))
		}
	}
	if expected == 0 {
		t.Errorf("the analysis has not found the helpers of tests:\n%s", out)
	}
}
