package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// onTerminal runs the program with its output on a pseudo-terminal, and returns what that shows. If until is set, it
// interrupts the program when that text appears.
func onTerminal(t *testing.T, until string, env []string, args ...string) string {
	t.Helper()
	keyboard, inside := openTerminal(t)
	out, done := newOutput(), make(chan int, 1)
	shown := make(chan struct{})
	go func() {
		defer close(shown)
		_, _ = io.Copy(out, keyboard) // ends with an error when nobody has the terminal open
	}()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		defer inside.Close()
		done <- run(ctx, args, env, inside, inside)
	}()
	if until != "" {
		out.wait(t, until, 1, done)
		cancel()
	}
	<-shown
	return strings.ReplaceAll(out.String(), "\r\n", "\n")
}

func TestVersionOnATerminal(t *testing.T) {
	for name, want := range map[string]string{"coordd": "coordd Version: " + embed.Version, "etcd": "etcd Version: 3"} {
		if got := onTerminal(t, "", nil, name, "--version"); !strings.HasPrefix(got, want) {
			t.Errorf("%s --version:\n%s", name, got)
		}
	}
}

func TestLogOnATerminal(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	ready := "ready: coordd " + embed.Version + " serves clients at " + url + ", and the console at " + url + "/console/"
	log := onTerminal(t, ready, nil, append([]string{"coordd"}, args...)...)
	for line := range strings.Lines(log) {
		if !regexp.MustCompile(`^\d\d:\d\d:\d\d\.\d{3} (INFO |WARN |ERROR) \S`).MatchString(line) {
			t.Errorf("not plain: %s", line)
		}
	}

	file := filepath.Join(t.TempDir(), "config.yaml")
	yaml := "log-format: json\n"
	for i := 0; i < 6; i += 2 { // the URLs
		yaml += args[i][2:] + ": " + args[i+1] + "\n"
	}
	must.OK(t, os.WriteFile(file, []byte(yaml+"data-dir: "+file+".data\n"), 0o600))
	for _, c := range []struct{ name, variable, flag string }{
		{"etcd", "", "--log-level=info"},
		{"coordd", "", "--log-format=json"},
		{"coordd", "ETCD_LOG_FORMAT=json", "--log-level=info"},
		{"coordd", "", "--config-file=" + file},
		{"coordd", "", "--log-outputs=stderr," + file + ".log"},
	} {
		log := onTerminal(t, "ready to serve", []string{c.variable}, append([]string{c.name, c.flag}, args...)...)
		if !strings.HasPrefix(log, `{"level":`) || strings.Contains(log, "ready: ") {
			t.Errorf("%+v:\n%s", c, log)
		}
	}
}
