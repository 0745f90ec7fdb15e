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

// Programs of 0.7.0 read the defaults, and rely on a quiet node.
func TestNodeLogDefaults(t *testing.T) {
	for _, cfg := range []*Config{NewConfig(), must.Get(load(t, nil, nil))(t).Config} {
		if o := cfg.Log; o.Level != "info" || o.Format != "json" {
			t.Errorf("the program reads %+v", o)
		}
		if o := cfg.resolved().Log.forNode(cfg.workDir); o.Level != "warn" || o.Format != "console" {
			t.Errorf("the node uses %+v", o)
		}
	}
}

// Only the address of its bytes tells a preset from the same text in an assignment.
func TestNodeLogTellsPresetsFromChoices(t *testing.T) {
	cfg := NewConfig()
	copied := cfg.Log
	if o := copied.forNode(cfg.workDir); o.Level != "warn" || o.Format != "console" {
		t.Errorf("with a copy of the presets, the node uses %+v", o)
	}
	cfg.Log.Level = "info"
	cfg.Log.Format = "json"
	if o := cfg.Log.forNode(cfg.workDir); o.Level != "info" || o.Format != "json" {
		t.Errorf("with the same texts, the node uses %+v", o)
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
