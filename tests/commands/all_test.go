package commands

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// notCompared has the commands of etcd that no script runs with success, with the reason.
var notCompared = map[string]string{
	"etcdctl check perf": "takes a minute, and its result depends on the machine; see TestPerfResults in cmd/coordd/ctl",
	"etcdctl completion": "prints a program for a shell; TestCompletion in cmd/coordd runs it",
	"etcdutl completion": "prints a program for a shell; TestCompletion in cmd/coordd runs it",
	"etcdctl options":    "describes the flags, which TestHelp compares",
}

// ownCommands are commands of coordd that etcd's programs do not have. TestOwnCommands runs them, and expects an output
// that matches the pattern. It replaces URL, FILE and PROGRAM.
var ownCommands = map[string]struct{ line, want string }{
	"bench":           {"bench put --operations 20 --endpoints URL", `(?m)^put +20 .*\n(.*\n)*put, up to\n +\d+[µm]?s .*\*$`},
	"locks":           {"lock jobs --endpoints URL PROGRAM locks --endpoints URL", `^lock jobs\n  holder `},
	"run":             {"run --env-prefix config/ --endpoints URL -- PROGRAM get k --endpoints URL", `(?m)^v$`},
	"check data":      {"check data FILE", `is correct: 1 keys`},
	"snapshot verify": {"snapshot verify FILE", `is correct: 1 keys`},
	"status":          {"status --endpoints URL --command-timeout 1m --dial-timeout 1m", `is healthy\. m1 leads`},
	"top":             {"top --interval 100ms --endpoints URL --command-timeout 1m --dial-timeout 1m", `(?m)^Calls per second: m1 `},
	"history":         {"history k --endpoints URL", `(?m)^revision 2  created  k\n +\+ v$`},
	"revert":          {"revert k --rev 1 --dry-run --endpoints URL", `1 to delete`},
	"dump":            {"dump k --endpoints URL", `(?m)^k = v$`},
	"sample-config":   {"sample-config", `(?m)^# name: 'default'$`},
}

// testedElsewhere are the other commands of coordd that etcd's programs do not have, with the place of their tests.
var testedElsewhere = map[string]string{
	"abort-takeover":   "tests/takeover",
	"backup choose":    "tests/archive",
	"backup delete":    "tests/archive",
	"backup list":      "tests/archive",
	"backup restore":   "tests/archive",
	"backup verify":    "tests/archive",
	"cluster chaos":    "TestCluster... in cmd/coordd",
	"cluster kill":     "TestCluster... in cmd/coordd",
	"cluster pause":    "TestCluster... in cmd/coordd",
	"cluster restore":  "TestCluster... in cmd/coordd",
	"cluster resume":   "TestCluster... in cmd/coordd",
	"cluster start":    "TestCluster... in cmd/coordd",
	"cluster stop":     "TestCluster... in cmd/coordd",
	"cluster wipe":     "TestCluster... in cmd/coordd",
	"console":          "TestConsole in tests/clients",
	"doctor":           "TestDoctor... in cmd/coordd/ctl; here its exit code would depend on the disk",
	"gateway start":    "TestGateway in cmd/coordd",
	"grpc-proxy start": "tests/integration",
	"import":           "tests/recovery",
	"load":             "TestLoad... in cmd/coordd/ctl",
	"ls":               "TestLs in cmd/coordd/ctl",
	"manual":           "TestManual in cmd/coordd",
	"overrule":         "TestOverrule in cmd/coordd/ctl",
	"lease isolate":    "TestTenantsHaveTheirOwnLeases in cmd/coordd/ctl",
	"lease owners":     "TestTenantsHaveTheirOwnLeases in cmd/coordd/ctl",
	"lease share":      "TestTenantsHaveTheirOwnLeases in cmd/coordd/ctl",
	"tenant add":       "TestTenantsHaveTheirOwnLeases in cmd/coordd/ctl",
	"tenant list":      "TestTenantList in cmd/coordd/ctl",
	"tenant remove":    "TestTenantRemove... in cmd/coordd/ctl",
	"quota delete":     "TestQuotaCommands in cmd/coordd/ctl",
	"quota list":       "TestQuotaCommands in cmd/coordd/ctl",
	"quota set":        "TestQuotaCommands in cmd/coordd/ctl",
	"backup open":      "TestOpen... in tests/archive",
	"rebuild":          "TestRebuild... in tests/archive",
	"rejoin":           "TestRebuild... in tests/archive",
	"render":           "cmd/coordd/render, and TestMatrix in cmd/coordd/ctl",
	"remove-damaged":   "TestRemoveDamaged in cmd/coordd/ctl",
	"snapshot convert": "tests/recovery",
	"credentials":      "TestCredentials... in tests/clients",
	"secret add":       "TestSecretCommands in cmd/coordd/ctl",
	"secret list":      "TestSecretCommands in cmd/coordd/ctl",
	"secret new":       "TestSecretCommands in cmd/coordd/ctl",
	"secret status":    "TestSecretStatus in cmd/coordd",
	"secret remove":    "TestSecretCommands in cmd/coordd/ctl",
}

// TestOwnCommands runs the commands of coordd that etcd does not have.
func TestOwnCommands(t *testing.T) {
	m := cluster.New(t, 1).Members[0]
	file := filepath.Join(t.TempDir(), "snapshot")
	coordd := func(args ...string) string {
		r := cluster.Run(t, scriptLimit, args...)
		if r.Code != 0 {
			t.Errorf("coordd %q: exit %d\n%s", args, r.Code, r.Stderr)
		}
		return r.Stdout
	}
	coordd("put", "k", "v", "--endpoints", m.ClientURL)
	coordd("snapshot", "save", file, "--endpoints", m.ClientURL)
	values := strings.NewReplacer("URL", m.ClientURL, "FILE", file, "PROGRAM", cluster.Program(t))
	for _, c := range ownCommands {
		if out := coordd(strings.Fields(values.Replace(c.line))...); !regexp.MustCompile(c.want).MatchString(out) {
			t.Errorf("coordd %s: want %s, got\n%s", c.line, c.want, out)
		}
	}
}

// leaves returns the commands without sub-commands in the result of described.
func leaves(found map[string]string) []string {
	var all []string
	for _, path := range slices.Sorted(maps.Keys(found)) {
		isParent := func(other string) bool { return found[other] == "command" && strings.HasPrefix(other, path+" ") }
		if path != "" && found[path] == "command" && !slices.ContainsFunc(slices.Collect(maps.Keys(found)), isParent) {
			all = append(all, path)
		}
	}
	return all
}

// TestAllCommands checks that a test runs each command with success, and that a script compares it if etcd has it.
func TestAllCommands(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.sh")
	if err != nil {
		t.Fatal(err)
	}
	var done []string // the commands that end with success
	for _, path := range paths {
		for _, r := range readRecords(t, strings.TrimSuffix(filepath.Base(path), ".sh"), parse(t, path)) {
			if r.Code == 0 {
				done = append(done, r.Command+" ")
			}
		}
	}
	etcd := map[string]bool{}
	for _, program := range names {
		b, err := os.ReadFile(filepath.Join("testdata", program+"-help.json"))
		if err != nil {
			t.Fatal(err)
		}
		var help map[string]string
		if err := json.Unmarshal(b, &help); err != nil {
			t.Fatal(err)
		}
		for _, c := range leaves(help) {
			etcd[c] = true
			name := program + " " + c
			compared := slices.ContainsFunc(done, func(text string) bool { return strings.Contains(text, name+" ") })
			if compared == (notCompared[name] != "") {
				t.Errorf("%s: a script compares it: %v; reason why none does: %q", name, compared, notCompared[name])
			}
		}
	}
	for _, c := range leaves(described(t, cluster.Program(t))) {
		_, own := ownCommands[c]
		if own = own || testedElsewhere[c] != ""; own == etcd[c] {
			t.Errorf("coordd %s: etcd has it: %v; it is in ownCommands or testedElsewhere: %v", c, etcd[c], own)
		}
	}
}
