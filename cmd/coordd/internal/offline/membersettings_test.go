package offline

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"

	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/test/must"
)

func TestParseEnvFile(t *testing.T) {
	got := parseEnvFile("# A=1 \\\n;B=1\nC=1\r\n  export D = \"x y\" \nE=a,\\\nb \n\nC=2\nF=\n"+
		`H=/x/e\ 1 it's`+"\nI=\"a,\nJ=b\"\n"+`K='\a' "\a\$\"" b`+"\nG=\\",
		func(line int, doubt string) { t.Errorf("line %d %s", line, doubt) })
	if want := []string{"C=2", "D=x y", "E=a,b", "F=", "G=", "H=/x/e 1 it's", "I=a,\nJ=b", `K=\a\a$"b`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEnvFileWarnsOfCommentsAfterValues(t *testing.T) {
	var lines []int
	got := parseEnvFile("A=1 # x\nB=\"1\" # x\nC= # x\nD=\"1 # x\"\nE=1#x\nF=#x",
		func(line int, _ string) { lines = append(lines, line) })
	want := []string{"A=1 # x", "B=1# x", "C=# x", "D=1 # x", "E=1#x", "F=#x"}
	if !slices.Equal(got, want) || !slices.Equal(lines, []int{1, 2, 3}) {
		t.Errorf("got %q, and warnings for the lines %v", got, lines)
	}
}

func TestEnvFileAsEditorsSaveIt(t *testing.T) {
	const text = "A=1\n# comment\nB=\"x\ny\"\nC: secret\n\nD=2\n"
	path, windows := filepath.Join(t.TempDir(), "env"), strings.ReplaceAll(text, "\n", "\r\n")
	read := func(content string) (environ []string, warnings string, err error) {
		must.OK(t, os.WriteFile(path, []byte(content), 0o600))
		cmd, out := new(cobra.Command), new(strings.Builder)
		cmd.SetErr(out)
		environ, err = readEnvFile(cmd, path)
		return environ, out.String(), err
	}
	utf16 := func(order unicode.Endianness, mark unicode.BOMPolicy) string {
		return must.Value(unicode.UTF16(order, mark).NewEncoder().String(windows))
	}
	for _, saved := range []string{
		text, "\ufeff" + text, "\ufeff\ufeff" + windows + "\x1a", strings.ReplaceAll(text, "\n", "\r"),
		strings.Replace(text, "D=", "\ufeffD=", 1), strings.Replace(text, "D=", "\u00a0D\u200b=", 1),
		utf16(unicode.LittleEndian, unicode.UseBOM), utf16(unicode.BigEndian, unicode.UseBOM),
	} {
		got, warnings, err := read(saved)
		if want := []string{"A=1", "B=x\ny", "D=2"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q and %v, want %q", saved, got, err, want)
		}
		if warnings != "Warning: line 5 of "+path+" is ignored, because it is not NAME=VALUE\n" {
			t.Errorf("%q: %s", saved, warnings)
		}
	}
	if got, _, err := read(utf16(unicode.LittleEndian, unicode.IgnoreBOM)); err == nil {
		t.Errorf("UTF-16 without a byte order mark gave %q", got)
	}
}

func TestRestoreTakesSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ETCD_DATA_DIR", "env")
	const list = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"
	for name, text := range map[string]string{
		"unit": "COORDD_JOIN=10.0.0.1:2380\nCOORDD_EXPECT=1", "empty": "",
		"listed": "ETCD_DATA_DIR=d\nETCD_WAL_DIR=w\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.0.1:2380\nETCD_INITIAL_CLUSTER=" + list,
		"joins":  "data-dir: d\njoin: 10.0.0.1:2380", "replica": "data-dir: d\njoin: 10.0.0.1:2380\nreplica: true",
	} {
		must.OK(t, os.WriteFile(name, []byte(text), 0o600))
	}
	for line, want := range map[string]string{
		"f":                                    "default.etcd  default=http://localhost:2380",
		"-- f":                                 "default.etcd  default=http://localhost:2380",
		"f --from-env":                         "env  default=http://localhost:2380",
		"f -- --join 10.0.0.1:2380 --expect 1": "env  join",
		"f --env-file unit":                    "name no data directory",
		"f --env-file unit --data-dir d":       "d  join",
		"f --env-file empty --data-dir d":      "neither a data directory nor other members",
		"f --env-file listed --name a":         "d w " + list,
		"f --config-file joins":                "do not determine the initial members",
		"f --config-file replica":              "settings of a read replica",
		"f --config-file=":                     "is empty",
	} {
		var to restoreFlags
		cmd := new(cobra.Command)
		to.register(cmd.Flags())
		must.OK(t, cmd.ParseFlags(strings.Fields(line)))
		own, err := to.settings.load(cmd, cmd.Flags().Args())
		got := ""
		if err == nil {
			r, failed := to.restoring(cmd, own)
			if err = failed; r.Join {
				r.Cluster = "join"
			}
			got = r.Dir.Root + " " + r.Dir.WAL + " " + r.Cluster
		}
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q and %v, want %q", line, got, err, want)
		}
	}
}

func TestVariablesOfTheMemberReachItsArchive(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("AWS_CA_BUNDLE", "of-the-shell")
	must.OK(t, os.WriteFile("env", []byte("COORDD_BACKUP_URL=s3://backups/c\nAWS_CA_BUNDLE=of-the-member"), 0o600))
	var to restoreFlags
	var from ArchiveFlags
	cmd := new(cobra.Command)
	to.register(cmd.Flags())
	must.OK(t, cmd.ParseFlags([]string{"--env-file=env"}))
	_, url, err := restoreSource(cmd, nil, &to.settings, &from)
	must.OK(t, err)
	if _, err := from.open(cmd, url); err == nil || !strings.Contains(err.Error(), "of-the-member") {
		t.Errorf("got %v, want an error about the member's CA file", err)
	}
}

func TestErrorOfYAMLKeepsItsLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "coordd.yaml")
	if err := os.WriteFile(file, []byte("name: a\n---\n- x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := invocation{args: []string{"--config-file", file}}.load()
	if got := keytext.ErrorText(err); !strings.Contains(got, "errors:\n  line 3: ") {
		t.Errorf("got %q", got)
	}
}
