package server

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/must"
)

// nodeMethods returns the bodies of the methods of Node, by their names.
func nodeMethods(t *testing.T) map[string]*ast.BlockStmt {
	bodies := map[string]*ast.BlockStmt{}
	for _, path := range must.Get(filepath.Glob("*.go"))(t) {
		file := must.Get(parser.ParseFile(token.NewFileSet(), path, nil, 0))(t)
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if ok && fn.Recv != nil && types.ExprString(fn.Recv.List[0].Type) == "*Node" {
				bodies[fn.Name.Name] = fn.Body
			}
		}
	}
	return bodies
}

// selected returns the x of each n.x in code, in the order of the source.
func selected(code ast.Node) (names []string) {
	for node := range ast.Preorder(code) {
		if s, ok := node.(*ast.SelectorExpr); ok && types.ExprString(s.X) == "n" {
			names = append(names, s.Sel.Name)
		}
	}
	return names
}

// A method value of a part that does not exist yet compiles, and fails only when it is called, which may be rare.
func TestAssemblyReadsDownwards(t *testing.T) {
	methods := nodeMethods(t)
	var used, parts []string
	for _, stage := range selected(methods["assemble"]) {
		if methods[stage] == nil {
			continue
		}
		for _, line := range methods[stage].List {
			names := selected(line)
			set, ok := line.(*ast.AssignStmt)
			if !ok || len(names) == 0 || types.ExprString(set.Lhs[0]) != "n."+names[0] {
				used = append(used, names...)
				continue
			}
			used = append(used, names[1:]...)
			parts = append(parts, names[0])
			if slices.Contains(used, names[0]) {
				t.Errorf("n.%s is used before %s creates it: change the order, or see cycles.go", names[0], stage)
			}
		}
	}
	if !slices.Contains(parts, "raft") {
		t.Fatalf("found only the parts %v", parts)
	}
	for method, body := range methods {
		for _, name := range selected(body) {
			if strings.HasPrefix(method, "new") && slices.Contains(parts, name) {
				t.Errorf("%s uses n.%s: pass the part as an argument, or see cycles.go", method, name)
			}
		}
	}
}

func TestProfilesNameLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		<-newCluster(t, 1).start(0).Ready()
		synctest.Wait()
		var profile strings.Builder
		must.OK(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
		stacks := strings.Split(profile.String(), "\n\n")
		for name, function := range map[string]string{
			"peer-listener": "peer.(*Transport).Serve",
			"split-brain":   "/splitbrain.",
			"raft":          "raftnode.(*Node).Run",
			"advertise":     ").advertise",
			"apply":         "applyloop.(*Loop).Run",
		} {
			if !slices.ContainsFunc(stacks, func(stack string) bool {
				return strings.Contains(stack, `"loop":"`+name+`"`) && strings.Contains(stack, function)
			}) {
				t.Errorf("no goroutine in %s has the name %s", function, name)
			}
		}
	})
}
