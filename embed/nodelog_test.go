package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestNodeLogFollowsOptions(t *testing.T) {
	for _, c := range []struct{ level, format, want, unwanted string }{
		{"", "", "\twarn\t", "\tinfo\t"},
		{"info", "", "\tinfo\t", "\tdebug\t"},
		{"", "json", `"level":"warn"`, `"level":"info"`},
		{"error", "", "", "\twarn\t"},
	} {
		file := filepath.Join(t.TempDir(), "log")
		cfg := NewTestConfig(t.TempDir())
		cfg.MaxWALs = 1 // causes a warning
		cfg.Log.Level = c.level
		cfg.Log.Format = c.format
		cfg.Log.Outputs = []string{file}
		must.OK(t, ready(t, start(t, cfg)).Close())
		got := string(must.Get(os.ReadFile(file))(t))
		if !strings.Contains(got, c.want) || strings.Contains(got, c.unwanted) {
			t.Errorf("level %q, format %q: the log is %q", c.level, c.format, got)
		}
	}
}

func TestNodeLogWithWrongPath(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.Log.Outputs = []string{filepath.Join(t.TempDir(), "missing", "log")}
	got := stderrOf(t, func() { must.OK(t, ready(t, start(t, cfg)).Close()) })
	if !strings.Contains(got, "cannot open the log of Config.Log") {
		t.Errorf("the standard error has %q", got)
	}
}

// A node is quiet, also with the settings of Load, which show the defaults of the command.
func TestNodeLogDefaults(t *testing.T) {
	for _, cfg := range []*Config{NewConfig(), must.Get(load(t, nil, nil))(t).Config} {
		all := settings(cfg)
		if level, format := byFlag(all, "log-level").value, byFlag(all, "log-format").value; level.String() != "info" || format.String() != "json" {
			t.Errorf("the settings show %v and %v", level, format)
		}
		if o := cfg.resolved().Log.forNode(cfg.workDir); o.Level != "warn" || o.Format != "console" {
			t.Errorf("the node uses %+v", o)
		}
	}
}

func TestNodeLogWithTheDefaultsOfTheCommand(t *testing.T) {
	cfg := NewConfig()
	cfg.Log.Level = "info"
	cfg.Log.Format = "json"
	if o := cfg.Log.forNode(cfg.workDir); o.Level != "info" || o.Format != "json" {
		t.Errorf("the node uses %+v", o)
	}
}

func TestNodeLogWithOnlyALevel(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.Log = LogOptions{Level: "info"}
	got := stderrOf(t, func() { must.OK(t, ready(t, start(t, cfg)).Close()) })
	if !strings.Contains(got, "\tinfo\t") {
		t.Errorf("the standard error has %q", got)
	}
}

func TestNodeLogFromNilSlog(t *testing.T) {
	if FromSlog(nil) != nil {
		t.Error("the result does not select the default log")
	}
}
