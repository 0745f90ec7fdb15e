package embed

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/forming/memberconfig"
	"github.com/coordd/coordd/internal/test/must"
)

func TestFlagsAreCopiedByName(t *testing.T) {
	c := NewConfig()
	c.MaxTxnOps = 7
	got, err := copyFields[struct{ MaxTxnOps uint }](c)
	if err != nil || got.MaxTxnOps != 7 {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := copyFields[struct{ MaxTxnOps int }](c); err == nil {
		t.Error("a field of another type is accepted")
	}
	if _, err := copyFields[struct{ Unknown int }](c); err == nil {
		t.Error("an unknown field is accepted")
	}
	must.Get(copyFields[memberconfig.Flags](c))(t)
}

// selectors returns the y of each x.y in the product code of the directories, and also "x.y" for each w.x.y. It omits
// the files that only declare and check settings.
func selectors(t *testing.T, dirs ...string) map[string]bool {
	names := map[string]bool{}
	for _, dir := range dirs {
		for _, path := range must.Get(filepath.Glob(filepath.Join(dir, "*.go")))(t) {
			if strings.HasSuffix(path, "_test.go") || path == "table.go" || path == "validate.go" {
				continue
			}
			for node := range ast.Preorder(must.Get(parser.ParseFile(token.NewFileSet(), path, nil, 0))(t)) {
				if s, ok := node.(*ast.SelectorExpr); ok {
					names[s.Sel.Name] = true
					if outer, ok := s.X.(*ast.SelectorExpr); ok {
						names[outer.Sel.Name+"."+s.Sel.Name] = true
					}
				}
			}
		}
	}
	return names
}

// A flag that nothing reads would be accepted and ignored. The test compares names, not types.
func TestEveryFlagIsRead(t *testing.T) {
	inServer := selectors(t, "../server")
	read := selectors(t, ".", "../cmd/coordd", "../cmd/coordd/tracing")
	read["DiscoveryFallback"] = true // Validate accepts only one value
	for f := range reflect.TypeFor[memberconfig.Flags]().Fields() {
		read[f.Name] = true
		if !inServer["internal."+f.Name] {
			t.Errorf("memberconfig.Flags.%[1]s has no effect: use n.cfg.internal.%[1]s in package server", f.Name)
		}
	}
	c := NewConfig()
	paths := map[any]string{}
	nameFields(reflect.ValueOf(c).Elem(), "Config", paths)
	for _, s := range settings(c) {
		path := paths[s.value.field]
		name := path[strings.LastIndex(path, ".")+1:]
		if !s.obsolete && s.idle == "" && !read[name] {
			t.Errorf("%s has no effect: add %s to Flags in internal/forming/memberconfig, or use it in package embed",
				s.name(), name)
		}
	}
}
