package releases

import (
	"encoding/json"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5"

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

// publicModules returns the folders of the modules in a source that have packages to import.
func publicModules(t *testing.T, source string) (dirs []string) {
	must.OK(t, fs.WalkDir(os.DirFS(source), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Base(name) != "go.mod" || strings.Contains(name, "testdata/") {
			return err
		}
		names, err := output(filepath.Join(source, path.Dir(name)), "go", "list", "-find", "-f", "{{.Name}}", "./...")
		if len(without(lines(names), []string{"main"})) > 0 {
			dirs = append(dirs, path.Dir(name))
		}
		return err
	}))
	return dirs
}

// permitted matches the reports of apidiff that break no program. The comments of these constants
// say that their values change with releases.
var permitted = regexp.MustCompile(`^- \./((embed|server)\.Version: value changed from .*|member\.MaxLevel: value changed from ` +
	previous.level + ` to ` + newest + `)$`)

// The tests of this file need only the previous release, which has passed them against the one before.
func TestNoExportedNameIsLost(t *testing.T) {
	source := filepath.Dir(previous.program(t))
	modules := publicModules(t, source)
	if missed := without([]string{".", "tests"}, modules); len(missed) > 0 {
		t.Fatalf("the list of modules is incomplete: it lacks %q", missed)
	}
	for _, dir := range modules {
		t.Run(path.Join("coordd", dir), func(t *testing.T) { keepsNames(t, source, dir) })
	}
}

// keepsNames compares the module in a folder with the one in the source of the previous release.
func keepsNames(t *testing.T, source, dir string) {
	old, module, api := filepath.Join(source, dir), path.Join("github.com/coordd/coordd", dir), filepath.Join(t.TempDir(), "api")
	// The old module gets one more package. Its loss must be reported, or the check is blind for this module.
	must.OK(t, os.CopyFS(old, fstest.MapFS{"planted/planted.go": {Data: []byte("package planted\n\nconst Name = 1\n")}}))
	defer os.RemoveAll(filepath.Join(old, "planted"))
	must.Get(output(old, "go", "run", apidiff, "-m", "-w", api, module))(t)
	changes := lines(must.Get(output(filepath.Join(root, dir), "go", "run", apidiff, "-m", "-incompatible", api, module))(t))
	changes = slices.DeleteFunc(changes, permitted.MatchString)
	wantSame(t, changes, []string{"- package " + module + "/planted: removed"})
}

var (
	commandsInHelp = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	keysInSample   = regexp.MustCompile(`(?m)^(?:# )?( *[a-z][a-z0-9-]*):`)
)

// commands lists the flags of a command, and the commands below it with their flags.
func commands(t *testing.T, program string, path ...string) (all []string) {
	name := strings.Join(append([]string{"coordd"}, path...), " ")
	for _, flag := range lines(run(t, program, slices.Concat([]string{"__completeNoDesc"}, path, []string{"-"})...)) {
		if strings.HasPrefix(flag, "-") {
			all = append(all, name+" "+flag)
		}
	}
	for _, m := range commandsInHelp.FindAllStringSubmatch(run(t, program, append([]string{"help"}, path...)...), -1) {
		if !slices.Contains(path, m[1]) {
			all = append(all, commands(t, program, append(slices.Clone(path), m[1])...)...)
		}
	}
	return append(all, name)
}

func TestNoFlagOrCommandIsLost(t *testing.T) {
	list := func(program string) []string {
		all := commands(t, program)
		for _, m := range keysInSample.FindAllStringSubmatch(run(t, program, "sample-config"), -1) {
			all = append(all, "key "+m[1])
		}
		return all
	}
	old := list(previous.program(t))
	if missed := without([]string{"coordd --wal-dir", "coordd member add --learner", "coordd grpc-proxy start --cacert", "coordd get -w", "key data-dir"}, old); len(missed) > 0 {
		t.Fatalf("the list is incomplete: it lacks %q", missed)
	}
	if lost := without(old, list(cluster.Program(t))); len(lost) > 0 {
		t.Errorf("lost: %q", lost)
	}
	t.Logf("%d commands, flags and keys", len(old))
}

// pages are the paths that are not in api/openapi.json.
const pages = `/version /metrics /health /livez /livez/serializable_read /readyz /readyz/data_corruption
/readyz/serializable_read /readyz/linearizable_read /readyz/non_learner /debug/vars /debug/pprof/ /debug/pprof/heap`

// routes returns the method and the path of each HTTP route in the source of a release.
func routes(t *testing.T, source string) (all []string) {
	var api struct{ Paths map[string]map[string]any }
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(source, "api", "openapi.json")))(t), &api))
	for path, methods := range api.Paths {
		delete(methods, "parameters")
		for method := range methods {
			for _, prefix := range []string{"/v3/", "/v3beta/", "/v3alpha/"} {
				all = append(all, strings.ToUpper(method)+" "+strings.Replace(path, "/v3/", prefix, 1))
			}
		}
	}
	for path := range strings.FieldsSeq(pages) {
		all = append(all, "GET "+path)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Each route answers with the same status as before. The body is invalid JSON, so that no call waits
// or changes the member.
func TestNoRouteIsLost(t *testing.T) {
	old := previous.program(t)
	all := routes(t, filepath.Dir(old))
	answers := func(program string) (answers []string) {
		m := cluster.NewMember(t, "m")
		m.Use(program, "--enable-pprof")
		m.Restart(t)
		c := connect(t, nil, "", m.ClientURL)
		for _, route := range all {
			must.Get(c.Put(t.Context(), "{key}", "v"))(t)
			method, path, _ := strings.Cut(route, " ")
			req := must.Get(http.NewRequestWithContext(t.Context(), method, m.ClientURL+path, strings.NewReader("]")))(t)
			req.Close = true
			resp := must.Get((&http.Client{Timeout: limit}).Do(req))(t)
			must.OK(t, resp.Body.Close())
			if resp.StatusCode == http.StatusNotFound {
				t.Errorf("%s does not serve %s", program, route)
			}
			answers = append(answers, route+": "+resp.Status)
		}
		return answers
	}
	wantSame(t, answers(cluster.Program(t)), answers(old))
	t.Logf("%d routes", len(all))
}
