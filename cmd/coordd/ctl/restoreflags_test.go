package ctl

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

func TestRevisionDigitsKeepTheLevel(t *testing.T) {
	tl := newNamingTool(t)
	path := filepath.Join(tl.dir, "backup.db")
	tl.expect("tenant add a:pw --keys 1 --leases 7", 0)
	tl.expect("snapshot save "+path, 0)
	for i, flags := range []string{"14", "16", "16 -- --data-dir d --join a:2380 --expect 1"} {
		dir := datadir.Dir{Root: filepath.Join(tl.dir, fmt.Sprint(i))}
		tl.expect("snapshot restore "+path+" --data-dir "+dir.Root+" --revision-digits "+flags, 0)
		b := must.Get(backend.Open(dir.Data(), backend.Options{ReadOnly: true}))(t)
		if got := must.Get(member.Open(b))(t).Level(); got != member.MaxLevel {
			t.Errorf("%s: format level %d, want %d", flags, got, member.MaxLevel)
		}
		must.OK(t, b.Close())
	}
	for flags, want := range map[string]string{
		"--revision-digits 15":                  "choose 14 or 16",
		"--revision-digits=":                    "choose 14 or 16",
		"--revision-digits 14 --keep-revisions": "no effect with --keep-revisions",
	} {
		tl.expect("snapshot restore "+path+" --data-dir "+path+".data "+flags, exit.Arguments, want)
	}
}
