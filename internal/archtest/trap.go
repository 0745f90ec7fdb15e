package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"strings"
)

const (
	backendDir = "mvcc/backend"
	pagesDir   = "mvcc/pages"
	bboltPath  = "go.etcd.io/bbolt"
)

// stubs declare what trapRule must know of other modules. That of bbolt has the methods and fields that do not read
// the memory map. Any other one counts as an access.
var stubs = map[string]string{
	bboltPath: `package bbolt
		type DB struct{ AllocSize int; NoSync, NoGrowSync bool }
		func (*DB) Close(); func (*DB) Logger(); func (*DB) Path(); func (*DB) Stats(); func (*DB) Sync()
		type Tx struct{}
		func (*Tx) DB() *DB; func (*Tx) ID(); func (*Tx) Rollback(); func (*Tx) Size(); func (*Tx) Stats()
		func (*Tx) Writable(); func (*Tx) WriteTo(any)
		type Bucket struct{}; type Cursor struct{}
		func Open(...any) (*DB, error)`,
	"sync/atomic": `package atomic
		type Pointer[T any] struct{}
		func (*Pointer[T]) Load() *T; func (*Pointer[T]) Swap(*T) *T`,
}

// wrappedIn names the only function that may make a call of bbolt for which a fault trap is not enough. These calls
// keep locks after a fault, or read the memory map on a goroutine of their own.
var wrappedIn = map[string]string{
	"Open":   "openBolt",
	"Begin":  "dataFile.beginTx",
	"Commit": "dataFile.commit",
	"Update": "",
	"View":   "",
	"Batch":  "",
	"Check":  "",
}

// mappedTypes are the types of package pages whose methods read the bytes of a page.
var mappedTypes = []string{"page", "branchElement", "leafElement", "bucketRecord", "freelist"}

// copiers are the functions whose results are never a part of the memory map.
var copiers = []string{"Clone", "append", "copy", "fetchFrom", "freelistCommit"}

// unmapped are the functions that use mappedTypes or File.data but need no fault trap, with the reason.
var unmapped = map[string]string{
	"DeclaredSize":       "its caller has read the bytes with a system call",
	"EmptyFile":          "it builds new pages in memory",
	"LastCommit":         "it opens the file without a memory map",
	"Sweep.readPiece":    "a piece is read with a system call",
	"Sweep.usePiece":     "a piece is read with a system call",
	"Walk.WriteFreelist": "it writes new pages, which it has built under a trap",
	"planner.eachRun":    "it passes addresses to madvise, which returns an error instead of a fault",
}

const trapReason = "if the data file is cut or the disk fails, a read of its memory map outside pages.TrapFaults ends the process"

// trapRule reports reads of the data file's memory map that may run outside pages.TrapFaults.
//
// A function needs a fault trap if it calls bbolt, reads a page, or refers to a function that needs a fault trap.
// References in an argument of TrapFaults do not count. Nor do those in an argument of a function that passes it only
// to TrapFaults. No goroutine and no exported function of package backend may need a fault trap.
func trapRule(exceptions map[string]string) rule {
	return func(t *Tree, report func(Finding)) {
		reportOtherMaps(t, report)
		g := newTrapGraph(t, exceptions)
		for g.build() {
		}
		for _, f := range g.findings {
			report(f)
		}
		used := map[string]bool{}
		for _, root := range g.roots {
			if chain := g.access(root, used, map[*caller]bool{}); chain != nil {
				report(g.finding(root.pos, "no trap for "+strings.Join(chain, " → "), "call it in a function that you pass to pages.TrapFaults"))
			}
		}
		for name := range exceptions {
			if !used[name] {
				report(Finding{"internal/archtest/trap.go", 0, "trap", "unneeded exception for " + name,
					"unneeded exceptions hide the others", "remove it from unmapped"})
			}
		}
	}
}

// reportOtherMaps reports uses of bbolt and of mmap in packages that trapRule does not follow.
func reportOtherMaps(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || f.dir == pagesDir {
			continue
		}
		f.uses(func(pkg, name string, pos token.Pos) {
			if pkg == bboltPath && f.dir != backendDir || strings.HasPrefix(name, "Mmap") {
				report(Finding{f.path, t.line(pos), "trap", "uses " + path.Base(pkg) + "." + name, trapReason, "use package " + backendDir})
			}
		})
	}
}

// caller is a function, a local variable that holds one, or a goroutine.
type caller struct {
	name string
	pos  token.Pos
	// accesses lists the caller's uses of the memory map outside of guards.
	accesses []string
	refs     []types.Object // outside of guards
}

// trapGraph has the references between the functions of the packages backend and pages.
type trapGraph struct {
	tree     *Tree
	info     types.Info
	packages map[string]*types.Package
	decls    []*ast.FuncDecl
	unmapped map[string]string
	trapped  map[types.Object]bool // parameters whose arguments run under a fault trap

	// Each call of build replaces these fields.
	callers map[types.Object]*caller
	roots   []*caller // these must not need a fault trap
	// exposed records for each used object whether some use has no fault trap.
	exposed  map[types.Object]bool
	findings []Finding
}

// newTrapGraph resolves the names in both packages. It ignores errors, since most imports are unknown.
func newTrapGraph(t *Tree, unmapped map[string]string) *trapGraph {
	g := &trapGraph{
		tree:     t,
		unmapped: unmapped,
		packages: map[string]*types.Package{},
		trapped:  map[types.Object]bool{},
		info: types.Info{
			Types: map[ast.Expr]types.TypeAndValue{},
			Defs:  map[*ast.Ident]types.Object{},
			Uses:  map[*ast.Ident]types.Object{},
		},
	}
	config := types.Config{Importer: g, Error: func(error) {}}
	for name, source := range stubs {
		syntax, err := parser.ParseFile(t.fset, name, source, 0)
		if err != nil {
			panic(err)
		}
		g.packages[name], _ = config.Check(name, t.fset, []*ast.File{syntax}, nil)
	}
	for _, dir := range []string{pagesDir, backendDir} {
		var files []*ast.File
		for _, f := range t.files {
			if f.dir != dir || f.test || strings.HasSuffix(f.path, "_other.go") {
				continue
			}
			files = append(files, f.syntax)
			for _, d := range f.syntax.Decls {
				if d, ok := d.(*ast.FuncDecl); ok && d.Body != nil {
					g.decls = append(g.decls, d)
				}
			}
		}
		g.packages[module+"/"+dir], _ = config.Check(dir, t.fset, files, &g.info)
	}
	if trap, ok := g.packages[module+"/"+pagesDir].Scope().Lookup("TrapFaults").(*types.Func); ok {
		g.trapped[trap.Signature().Params().At(0)] = true
	}
	return g
}

// Import implements [types.Importer].
func (g *trapGraph) Import(name string) (*types.Package, error) {
	if p := g.packages[name]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("no stub of %s", name)
}

// build collects the references, and reports whether it has found more parameters that run under a fault trap.
func (g *trapGraph) build() (more bool) {
	g.callers = map[types.Object]*caller{}
	g.exposed = map[types.Object]bool{}
	g.roots = nil
	g.findings = nil
	for _, d := range g.decls {
		f := g.info.Defs[d.Name].(*types.Func)
		c := g.caller(f)
		if f.Exported() && f.Pkg().Path() == backendDir {
			g.roots = append(g.roots, c)
		}
		ast.Walk(scope{g: g, function: c.name, caller: c}, d.Body)
	}
	for _, d := range g.decls {
		for p := range g.info.Defs[d.Name].(*types.Func).Signature().Params().Variables() {
			_, isFunc := p.Type().Underlying().(*types.Signature)
			if exposed, used := g.exposed[p]; isFunc && used && !exposed && !g.trapped[p] {
				g.trapped[p] = true
				more = true
			}
		}
	}
	return more
}

func (g *trapGraph) caller(o types.Object) *caller {
	if g.callers[o] == nil {
		g.callers[o] = &caller{name: strings.TrimPrefix(receiverOf(o)+"."+o.Name(), "."), pos: o.Pos()}
	}
	return g.callers[o]
}

// access returns the names on a path from c to an access of the memory map, or nil. It notes the exceptions that it
// used.
func (g *trapGraph) access(c *caller, used map[string]bool, seen map[*caller]bool) (chain []string) {
	if c == nil || seen[c] {
		return nil
	}
	seen[c] = true
	if len(c.accesses) > 0 {
		chain = c.accesses[:1]
	}
	for i := 0; chain == nil && i < len(c.refs); i++ {
		chain = g.access(g.callers[c.refs[i]], used, seen)
	}
	if chain != nil && g.unmapped[c.name] != "" {
		used[c.name], chain = true, nil
	}
	if chain == nil {
		return nil
	}
	return append([]string{c.name}, chain...)
}

func (g *trapGraph) finding(pos token.Pos, what, do string) Finding {
	at := g.tree.fset.Position(pos)
	return Finding{at.Filename, at.Line, "trap", what, trapReason, do}
}

// receiverOf returns the name of the type of which o is a method, or "".
func receiverOf(o types.Object) string {
	if f, ok := o.(*types.Func); ok && f.Signature().Recv() != nil {
		if named := namedOf(f.Signature().Recv().Type()); named != nil {
			return named.Obj().Name()
		}
	}
	return ""
}

// namedOf returns the named type that t is or points to, or nil.
func namedOf(t types.Type) *types.Named {
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	named, _ := t.(*types.Named)
	return named
}

// fromBbolt reports whether t is a type of bbolt, or embeds one.
func fromBbolt(t types.Type) bool {
	named := namedOf(t)
	if named == nil || named.Obj().Pkg() == nil {
		return false
	}
	if s, ok := named.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			if field.Embedded() && fromBbolt(field.Type()) {
				return true
			}
		}
	}
	return named.Obj().Pkg().Path() == bboltPath
}
