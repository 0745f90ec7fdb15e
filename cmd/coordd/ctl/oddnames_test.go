package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestMemberAddWarnsOfImpossibleName(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("member add a,b --learner --peer-urls http://m2:2380", 0, "cannot start with a comma")
	})
}

func TestOpenTakesNoPathAsPattern(t *testing.T) {
	dir := t.TempDir()
	for _, member := range []string{"x[1]/own/member", "x1/other/member"} {
		must.OK(t, os.MkdirAll(filepath.Join(dir, member), 0o700))
	}
	_, got, _ := newTool(t).run(t.Context(), "", "backup", "open", filepath.Join(dir, "x[1]"))
	if want := filepath.Join(dir, "x[1]", "own"); !strings.Contains(got, want) {
		t.Errorf("got %q, want %s", got, want)
	}
}
