package embed

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// selectors returns the y of each x.y in the product code of the directories. It omits the files that only declare
// and check settings.
func selectors(t *testing.T, dirs ...string) map[string]bool {
	names := map[string]bool{}
	for _, dir := range dirs {
		for _, path := range must.Get(filepath.Glob(filepath.Join(dir, "*.go")))(t) {
			if strings.HasSuffix(path, "_test.go") || slices.Contains([]string{"table.go", "validate.go", "warnings.go"}, path) {
				continue
			}
			for node := range ast.Preorder(must.Get(parser.ParseFile(token.NewFileSet(), path, nil, 0))(t)) {
				if s, ok := node.(*ast.SelectorExpr); ok {
					names[s.Sel.Name] = true
				}
			}
		}
	}
	return names
}

// A flag that nothing reads would be accepted and ignored. The test compares names, not types.
func TestEveryFlagIsRead(t *testing.T) {
	read := selectors(t, ".", "../cmd/coordd")
	read["DiscoveryFallback"] = true // Validate accepts only one value
	c := NewConfig()
	paths := map[any]string{}
	nameFields(reflect.ValueOf(c).Elem(), "Config", paths)
	for _, s := range settings(c) {
		path := paths[s.value.field]
		name := path[strings.LastIndex(path, ".")+1:]
		if !s.obsolete && s.idle == "" && !read[name] {
			t.Errorf("%s has no effect: pass %s to the member in translate.go, or use it in package embed", s.name(), name)
		}
	}
}
