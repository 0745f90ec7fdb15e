package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/ctl"
	"github.com/coordd/coordd/cmd/coordd/manual"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The program prints all that the sources of messages, alerts, charts and packages cite, far from the repository.
func TestManualHasAllThatIsCited(t *testing.T) {
	testenv.SkipLong(t)
	var (
		source  = regexp.MustCompile(`\.(go|proto|js|java|py|json|ya?ml|tpl|txt|env|service|conf|sh|html)$`)
		skipped = regexp.MustCompile(`^(\.git|tests|testdata|node_modules)$`)
		mention = regexp.MustCompile(`\bdocs/[\w/-]+\.(?:md|yml|json)(?:#[\w-]+)?`)
		titled  = regexp.MustCompile(`"([A-Z][\w ]+)" in (docs/\w+\.md)`)
	)
	cited, files := map[string]string{}, os.DirFS("../..")
	must.OK(t, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && skipped.MatchString(d.Name()) {
			return fs.SkipDir
		} else if err != nil || d.IsDir() || !source.MatchString(name) || strings.Contains(name, "_test.") {
			return err
		}
		for line := range strings.Lines(string(must.Get(fs.ReadFile(files, name))(t))) {
			if !strings.Contains(line, "docs/") && !strings.Contains(line, ".md") {
				continue
			}
			for _, m := range mention.FindAllString(line, -1) {
				cited[m] = name
			}
			if m := titled.FindStringSubmatch(line); m != nil {
				cited[m[2]+"#"+strings.ReplaceAll(m[1], " ", "-")] = name
			}
		}
		return nil
	}))
	// Alerts and doctor build these citations.
	for _, c := range doctor.Checks {
		cited["docs/checks.md#"+c.Name] = "the check " + c.Name
		cited["docs/"+c.Section] = "the check " + c.Name
	}
	for _, c := range []string{"docs/checks.md#alarm-nospace", "docs/alerts.md#coorddsplit", "docs/install.md#image"} {
		if cited[c] == "" {
			t.Errorf("the search has missed %s", c)
		}
	}
	t.Chdir(t.TempDir())
	for c, name := range cited {
		if code, out, errOut := exec(t, nil, "manual", c); code != 0 || out == "" {
			t.Errorf("%s cites %s: exit %d, %s", name, c, code, errOut)
		}
	}
	t.Logf("%d citations", len(cited))
}

func TestManual(t *testing.T) {
	testenv.SkipLong(t)
	const section = `^## Connection\n\n[^#]*(md#[^#]*)*$`
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"", `(?s)^== about coordd\nreadme .*\n== learn\nquickstart .*\n== guides.*\n== operations.*\n== reference`, 0},
		{"README.md", `^# coordd\n`, 0},
		{"changelog", `^# Changelog\n`, 0},
		{"SECURITY.md", `^# Security`, 0},
		{"split brain", `match\nrecovery#split-brain +Split brain`, 0},
		{"recovery lost quorum", `^#+ Lost quorum`, 0},
		{"deadline exceeded", `\ntroubleshooting#`, 0},
		{"lost quorum xyzzy", `no section with all these words: use fewer`, 1},
		{"xyzzy (", `no page "xyzzy \("`, 1},
		{"commands", `(?s)^# Commands.*### Test your program`, 0},
		{"(docs/commands.md#connection).", section, 0},
		{"commands.md#connection", section, 0},
		{"http://alerts/docs/commands.md#connection", section, 0},
		{"commands The local cluster", `(?s)^## The local cluster.*### Test your program`, 0},
		{"commands#none", `(?s)no section "none".*\n  connection\n`, 1},
		{"../go.mod", `no page`, 1},
		{"\x1b[2J", `no page "\\x1b`, 1},
	} {
		code, out, errOut := exec(t, nil, strings.Fields("manual "+c.args)...)
		if code != c.code || !regexp.MustCompile(c.want).MatchString(out+errOut) {
			t.Errorf("%q: exit %d\n%s%s", c.args, code, out, errOut)
		}
	}
}

func TestManualFindsCommands(t *testing.T) {
	testenv.SkipLong(t)
	for _, c := range newRoot(io.Discard, io.Discard).Commands() {
		if !c.Hidden && len(manual.Search([]string{c.Name()})) == 0 {
			t.Errorf("no section is found for the command %s", c.Name())
		}
	}
}

func TestErrorsNameTheManual(t *testing.T) {
	var out strings.Builder
	for _, text := range []string{"failed (docs/commands.md#times).", "no key docs/" + "mine.md"} {
		fail(&out, errors.New(text))
		ctl.Report(&out, errors.New(text))
	}
	if got := out.String(); strings.Count(got, "coordd manual docs/commands.md#times\n") != 2 || strings.Count(got, "manual") != 2 {
		t.Error(got)
	}
}
