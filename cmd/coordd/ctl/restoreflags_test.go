package ctl

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

func TestRestoreLowersTheLevelOnlyForARelease(t *testing.T) {
	tl := newNamingTool(t)
	path := filepath.Join(tl.dir, "backup.db")
	tl.expect("tenant add a:pw --keys 1 --leases 7", 0)
	tl.expect("snapshot save "+path, 0)
	for i, c := range []struct {
		flags string
		level member.Level
		notes []string
	}{
		{"--revision-digits 14", member.MaxLevel, nil},
		{"--revision-digits 16", member.MaxLevel, nil},
		{"--for-release 0.8.0", member.MaxLevel, nil},
		{"--for-release 0.7.0", member.MaxLevel, nil},
		{"--for-release 0.5.0", member.MaxLevel, nil},
		{"--for-release v0.6 --revision-digits 16 -- --data-dir d --join a:2380 --expect 1", member.MaxLevel, nil},
		{"--for-release 0.4", 2,
			[]string{"Warning: --for-release 0.4 lowers", "removed 1 quota.\n", "at most 14 digits"}},
		{"--for-release 0.4 --revision-digits 16", 1, []string{"removed 1 quota"}},
		{"--for-release 0.2.1", 2, []string{"removed 1 quota"}},
		{"--for-release 0.2", 1, []string{"removed 1 quota"}},
		{"--revision-clock short", 2,
			[]string{"Warning: --revision-clock lowers", "--revision-digits", "--for-release"}},
		{"--revision-clock short --keep-format-level", member.MaxLevel, nil},
	} {
		dir := datadir.Dir{Root: filepath.Join(tl.dir, fmt.Sprint(i))}
		args := append([]string{"snapshot", "restore", path, "--data-dir", dir.Root}, strings.Fields(c.flags)...)
		_, notes, code := tl.run(testnode.Context(t), "", args...)
		if code != 0 || strings.Contains(notes, "format level") != (c.level < member.MaxLevel) {
			t.Fatalf("%s: exit %d\n%s", c.flags, code, notes)
		}
		for _, want := range c.notes {
			if !strings.Contains(notes, want) {
				t.Errorf("%s: no %q in\n%s", c.flags, want, notes)
			}
		}
		b := must.Get(backend.Open(dir.Data(), backend.Options{ReadOnly: true}))(t)
		if got := must.Get(member.Open(b))(t).Level(); got != c.level {
			t.Errorf("%s: format level %d, want %d", c.flags, got, c.level)
		}
		must.OK(t, b.Close())
	}
	for flags, want := range map[string]string{
		"--revision-digits 15":                                       "choose 14 or 16",
		"--revision-digits=":                                         "choose 14 or 16",
		"--for-release=":                                             "0.2, 0.2.1",
		"--for-release 0.1":                                          "0.2, 0.2.1",
		"--for-release 3.6":                                          "upgrade.md#go-back",
		"--for-release 0.2 --revision-digits 14":                     "have 16 digits",
		"--for-release 0.4 --revision-clock short":                   "replace --revision-clock",
		"--for-release 0.4 --keep-revisions":                         "no effect with --keep-revisions",
		"--revision-digits 14 --keep-revisions":                      "no effect with --keep-revisions",
		"--for-release 0.5 -- --data-dir d --join a:2380 --expect 1": "--initial-cluster",
	} {
		tl.expect("snapshot restore "+path+" --data-dir "+path+".data "+flags, exit.Arguments, want)
	}
}
