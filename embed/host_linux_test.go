package embed

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// hostExceptions are all that the supported packages add to the state of a program, by the text with which
// docs/embedding.md names each.
var hostExceptions = map[string]*regexp.Regexp{
	"`coordd.*`":        regexp.MustCompile(`^protobuf packages: coordd\.[a-z.]+ in coordd/`),
	"`grpc.health.v1`":  regexp.MustCompile(`^protobuf packages: grpc\.health\.v1 in `),
	"`grpc.reflection`": regexp.MustCompile(`^protobuf packages: grpc\.reflection\.v1(alpha)? in `),
	"`google.*`":        regexp.MustCompile(`^protobuf packages: google\.(api|protobuf|rpc) in google/`),
	"`raft.proto`":      regexp.MustCompile(`^protobuf packages: raftpb in raft\.proto$`),
	"BLAKE2b":           regexp.MustCompile(`^hashes: BLAKE2b-`),
}

// harmlessGRPC are the packages of gRPC that coordd may import beside those of package grpc itself. Others, such as
// health or encoding/gzip, change all clients or servers of a program, in part where no probe can look.
var harmlessGRPC = []string{
	"health/grpc_health_v1", "reflection", "reflection/grpc_reflection_v1", "reflection/grpc_reflection_v1alpha",
	"reflection/internal", "test/bufconn",
}

// output runs a program that must succeed, and returns the lines of its standard output.
func output(t *testing.T, program string, args ...string) []string {
	t.Helper()
	var errors strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stderr = &errors
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, &errors)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// hostStages builds and runs testdata/host, and returns the lines of each stage.
func hostStages(t *testing.T, tag string) map[string][]string {
	dir, stages := t.TempDir(), map[string][]string{}
	output(t, "go", "build", "-ldflags=-s -w", "-buildvcs=false", "-tags="+tag, "-o", dir+"/host", "./testdata/host")
	for _, line := range output(t, dir+"/host", dir) {
		stage, item, _ := strings.Cut(line, ": ")
		stages[stage] = append(stages[stage], item)
	}
	return stages
}

// A program that imports all supported packages and runs a member shares the same state as one that imports only gRPC
// and Prometheus' client.
func TestHostProgramIsUnchanged(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	alone, with := hostStages(t, "alone"), hostStages(t, "coordd")
	if s := alone["spoiled"]; len(s) == 0 || strings.Contains(strings.Join(s, "\n"), ": false") {
		t.Errorf("not all probes notice a change:\n%s", strings.Join(s, "\n"))
	}
	unused := maps.Clone(hostExceptions)
	for _, stage := range []string{"imported", "running", "closed"} {
		for _, item := range alone["imported"] {
			shown := stage == "imported" || !strings.HasPrefix(item, "goroutines: ")
			if shown && !slices.Contains(with[stage], item) {
				t.Errorf("%s: the program has lost %s", stage, item)
			}
		}
		for _, item := range with[stage] {
			known := slices.Contains(alone["imported"], item)
			for name, pattern := range hostExceptions {
				if !known && pattern.MatchString(item) {
					known = true
					delete(unused, name)
				}
			}
			if !known {
				t.Errorf("%s: the program has gained %s", stage, item)
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("these exceptions are not needed: %v", unused)
	}
}

func TestImportsOfHostProgram(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	all := output(t, "go", "list", "-deps", "-tags=coordd", "./testdata/host")
	for _, supported := range output(t, "go", "list", "../api/...", "../client/...", ".", "./coorddtest", "./offsite",
		"../checks", "../console", "../snapshot", "../pkg/trace") {
		forPrograms := !strings.Contains(supported, "/internal/") && !strings.HasSuffix(supported, "/client/keyspace")
		if forPrograms && !slices.Contains(all, supported) {
			t.Errorf("testdata/host must import %s", supported)
		}
	}
	alone := output(t, "go", "list", "-deps", "./testdata/host")
	for _, path := range all {
		name, ok := strings.CutPrefix(path, "google.golang.org/grpc/")
		if ok && !slices.Contains(alone, path) && !slices.Contains(harmlessGRPC, name) {
			t.Errorf("a supported package imports %s; if that changes nothing, add it to harmlessGRPC", path)
		}
	}
}

func TestManualNamesHostExceptions(t *testing.T) {
	page := string(must.Get(os.ReadFile("../docs/embedding.md"))(t))
	for name := range hostExceptions {
		if !strings.Contains(page, name) {
			t.Errorf("docs/embedding.md does not name %s", name)
		}
	}
}
