package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/keytext"
)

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
		"f -- --join 10.0.0.1:2380 --expect 1": "run `coordd rebuild --use FILE`",
		"f --env-file unit":                    "name no data directory",
		"f --env-file unit --data-dir d":       "run `coordd rebuild --use FILE`",
		"f --env-file empty --data-dir d":      "neither a data directory nor other members",
		"f --env-file listed --name a":         "d w " + list,
		"f --config-file joins":                "do not list the initial members",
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
			err = failed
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
	url, err := restoreSource(cmd, nil, &to.settings, &from)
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
