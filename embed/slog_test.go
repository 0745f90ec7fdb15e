package embed

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
)

// FromSlog keeps levels, fields, names and the place in the source.
func TestFromSlog(t *testing.T) {
	var out strings.Builder
	h := slog.NewTextHandler(&out, &slog.HandlerOptions{AddSource: true, Level: slog.LevelInfo})
	lg := FromSlog(slog.New(h)).Named("part").With(zap.Int("a", 1))
	lg.Debug("hidden")
	lg.Info("shown", zap.Duration("d", time.Second), zap.Error(errors.New("no luck")))
	lg.Warn("careful")
	lg.Error("broken", zap.Strings("list", []string{"x", "y"}))
	for _, part := range []string{
		"level=INFO", "slog_test.go:22", "msg=shown a=1 logger=part d=1s error=\"no luck\"", "level=WARN", "level=ERROR", "list=\"[x y]\"",
	} {
		if !strings.Contains(out.String(), part) {
			t.Errorf("%s is missing in\n%s", part, out.String())
		}
	}
	if strings.Contains(out.String(), "hidden") {
		t.Errorf("a line below the level is logged:\n%s", out.String())
	}
}

// stderrOf returns what f writes to the standard error.
func stderrOf(t *testing.T, f func()) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	old := os.Stderr
	os.Stderr = w
	defer func() { os.Stderr = old }()
	text := make(chan string)
	go func() {
		b, err := io.ReadAll(r)
		text <- fmt.Sprint(string(b), errors.Join(err, r.Close()))
	}()
	f()
	if err := w.Close(); err != nil {
		t.Error(err)
	}
	return strings.TrimSuffix(<-text, "<nil>")
}

// Without a logger, warnings reach the standard error, and messages of lower levels do not.
func TestDefaultLogger(t *testing.T) {
	run := func(change func(*Config)) string {
		return stderrOf(t, func() {
			cfg := NewConfig()
			cfg.Dir = t.TempDir()
			wantNoError(t, os.Chmod(cfg.Dir, 0o700), "chmod")
			change(cfg)
			n, err := Start(testContext(t), cfg)
			if err != nil {
				t.Fatal(err)
			}
			ready(t, n)
			wantNoError(t, n.Close(), "close")
		})
	}
	odd := func(c *Config) { wantNoError(t, os.Chmod(c.Dir, 0o777), "chmod") }
	if out := run(odd); !strings.Contains(out, "other users have access") || !strings.Contains(out, "warn") || strings.Contains(out, "info") {
		t.Errorf("a warning is missing, or there is more:\n%s", out)
	}
	readable := func(c *Config) { wantNoError(t, os.Chmod(c.Dir, 0o755), "chmod") }
	if out := run(readable); strings.Contains(out, "other users have access") {
		t.Errorf("the files of the member are private, but:\n%s", out)
	}
	if out := run(func(c *Config) {
		readable(c)
		wantNoError(t, os.Mkdir(c.Dir+"/member", 0o700), "mkdir")
		wantNoError(t, os.Chmod(c.Dir+"/member", 0o755), "chmod")
	}); !strings.Contains(out, "other users have access") {
		t.Errorf("no warning about readable files:\n%s", out)
	}
	if out := run(func(c *Config) { odd(c); c.Logger = zap.NewNop() }); out != "" {
		t.Errorf("a silenced node writes:\n%s", out)
	}
}
