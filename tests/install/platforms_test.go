package install

import (
	"encoding/json"
	"errors"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

// The default has the platforms of make cross, a big-endian machine and another Unix.
var platforms = flag.String("platforms", "linux/arm64,linux/arm,darwin/arm64,windows/amd64,linux/s390x,freebsd/amd64",
	"platforms for which TestPlatforms checks the source")

// TestPlatforms checks the types of the program and the client for each platform. That finds missing
// functions, fields of another type and constants that overflow, in a small part of a compiler's time.
func TestPlatforms(t *testing.T) {
	needs(t)
	c := checker{files: token.NewFileSet(), parsed: map[string]*ast.File{}}
	for platform := range strings.SplitSeq(*platforms, ",") {
		t.Run(platform, func(t *testing.T) {
			system, arch, _ := strings.Cut(platform, "/")
			list := command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Standard", "./cmd/coordd", "./client/...")
			list.Dir, list.Env = root, append(list.Env, "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
			checked := map[string]*types.Package{"unsafe": types.Unsafe}
			for listed := json.NewDecoder(strings.NewReader(output(t, list))); ; { // imports come first
				var p goPackage
				if err := listed.Decode(&p); errors.Is(err, io.EOF) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
				if checked[p.ImportPath] == nil {
					checked[p.ImportPath] = c.check(t, p, arch, checked)
				}
			}
			if checked[module+"/cmd/coordd"] == nil || checked[module+"/client"] == nil {
				t.Error("the program or the client was not checked")
			}
		})
	}
}

// goPackage is a package as go list describes it.
type goPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	Standard        bool
	ImportMap       map[string]string // the packages for imports that are vendored
}

// checker checks types. It parses each file once for all platforms.
type checker struct {
	files  *token.FileSet
	parsed map[string]*ast.File // by path
}

// check reports the errors of a package whose imports are in checked. Of the standard library, it checks
// only the declarations.
func (c checker) check(t *testing.T, p goPackage, arch string, checked map[string]*types.Package) *types.Package {
	var files []*ast.File
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if c.parsed[path] == nil {
			file, err := parser.ParseFile(c.files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			c.parsed[path] = file
		}
		files = append(files, c.parsed[path])
	}
	config := types.Config{
		IgnoreFuncBodies: p.Standard,
		Sizes:            types.SizesFor("gc", arch),
		Error:            func(err error) { t.Error(err) },
		Importer: importer(func(path string) (*types.Package, error) {
			if vendored, ok := p.ImportMap[path]; ok {
				path = vendored
			}
			return checked[path], nil
		}),
	}
	result, _ := config.Check(p.ImportPath, c.files, files, nil) // Error has reported all errors
	return result
}

type importer func(path string) (*types.Package, error)

func (f importer) Import(path string) (*types.Package, error) { return f(path) }
