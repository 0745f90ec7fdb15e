package embed

import (
	"strings"
	"testing"
)

// Errors of Validate name the fields of all settings that have a flag, and those of Load do not.
func TestErrorsNameFields(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.InitialCluster = "b=http://127.0.0.1:1"
	err := cfg.Validate()
	if err == nil || !strings.Contains(err.Error(), "--initial-cluster") || !strings.HasSuffix(err.Error(), "(in Go: Config.InitialCluster, Config.Name)") {
		t.Errorf("got %v", err)
	}
	if _, err := load(t, []string{"--max-txn-ops=0"}, nil); err == nil || strings.Contains(err.Error(), "Config.") {
		t.Errorf("from flags: %v", err)
	}
	for _, s := range settings(cfg) {
		if s.flag == "" || s.obsolete {
			continue
		}
		if err := cfg.withFields(errorText("--" + s.flag + " is wrong")); !strings.Contains(err.Error(), "(in Go: Config.") {
			t.Errorf("no field: %v", err)
		}
	}
}

// errorText is an error that consists of a text.
type errorText string

func (e errorText) Error() string { return string(e) }

// Mistakes that only Go programs can make are explained.
func TestMistakesInGo(t *testing.T) {
	if err := (&Config{Dir: t.TempDir()}).Validate(); err == nil || !strings.Contains(err.Error(), "NewConfig") {
		t.Errorf("the zero Config: %v", err)
	}
	cfg := NewTestConfig(t.TempDir())
	cfg.Name, cfg.InitialCluster = "a", "a=http://127.0.0.1:7001,b=http://127.0.0.1:7002"
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "Config.ListenPeerURLs") || !strings.Contains(err.Error(), "http://127.0.0.1:7001") {
		t.Errorf("no URL to listen on: %v", err)
	}
}

// etcd's TickMs and ElectionMs are numbers, which also compile as durations.
func TestTimesWithoutUnit(t *testing.T) {
	for _, name := range []string{"Heartbeat", "ElectionTimeout"} {
		cfg := NewConfig()
		field(cfg, name).SetInt(500)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "500ns") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
