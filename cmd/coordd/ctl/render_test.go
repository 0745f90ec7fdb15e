package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
)

func TestRenderRefusesBadFlags(t *testing.T) {
	tl := newTool(t)
	template := filepath.Join(t.TempDir(), "template")
	file := template + ".out"
	must.OK(t, os.WriteFile(template, []byte(`{{keyOrDefault "color" "red"}}`), 0o600))
	for flags, want := range map[string]string{
		"":                                "needs --prefix",
		"--prefix config/app":             "as in config/app/",
		"--prefix c/ --mode 999":          "must be octal",
		"--prefix c/ --run-timeout 0":     "greater than 0",
		"--prefix c/ --template a:b:true": "belongs in --reload",
	} {
		args := append([]string{"render", "--once", "--template", template + ":" + file}, strings.Fields(flags)...)
		if _, errOut, code := tl.run(t.Context(), "", args...); code != cli.ExitArguments || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit %d: %s; want %q", flags, code, errOut, want)
		}
		if _, err := os.Stat(file); err == nil {
			t.Fatalf("%s: the file was written", flags)
		}
	}
}
