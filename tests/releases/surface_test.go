package releases

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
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

// Most commands of the manual need other machines or programs, so TestPreviousManual runs only some.
func TestDocumentedFlagsAndCommandsExist(t *testing.T) {
	t.Parallel()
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
	manual := userManual(t, previous.source(t))
	lost := slices.DeleteFunc(without(old, list(cluster.Program(t))), func(item string) bool { return !shows(manual, item) })
	var intended []string
	for _, b := range breaks {
		intended = append(intended, b.gone...)
	}
	slices.Sort(lost)
	slices.Sort(intended)
	wantSame(t, lost, intended)
}

// userManual returns the text of the README and of the pages in a source.
func userManual(t *testing.T, source string) string {
	var text strings.Builder
	pages := must.Get(filepath.Glob(filepath.Join(source, "docs", "*.md")))(t)
	for _, page := range append(pages, filepath.Join(source, "README.md")) {
		text.Write(must.Get(os.ReadFile(page))(t))
	}
	return text.String()
}

// shows reports whether a manual has a key, a command, or both a command and its flag.
func shows(manual, item string) bool {
	has := func(name string) bool {
		return regexp.MustCompile(`[^\w-]` + regexp.QuoteMeta(name) + `[^\w-]`).MatchString(manual)
	}
	item, flag, isFlag := strings.Cut(item, " -")
	_, name, _ := strings.Cut(item, " ")
	return has(strings.TrimSpace(name)) && (!isFlag || has("-"+flag))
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
func TestDocumentedRoutesAnswer(t *testing.T) {
	t.Parallel()
	old := previous.program(t)
	all := routes(t, previous.source(t))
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
