package ctl

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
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
	for i, flags := range []string{"14", "16"} {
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
		tl.expect("snapshot restore "+path+" --data-dir "+path+".data "+flags, cli.ExitArguments, want)
	}
}

// A member that gets the same text without its stray characters would start empty, beside the restored data.
func TestRestoreRefusesStrayCharactersInNewPaths(t *testing.T) {
	tl := newNamingTool(t)
	t.Chdir(tl.dir)
	tl.expect("snapshot save s.db", 0)
	for _, command := range []string{"snapshot restore s.db", "import --from e", "rebuild --use s.db", "rejoin"} {
		for _, flag := range []string{"--data-dir", "--wal-dir"} {
			tl.expect(command+" "+flag+" d\u200b", cli.ExitArguments, "correct the value, or create")
		}
	}
	for _, command := range []string{"snapshot restore s.db", "import --from e"} {
		tl.expect(command+" --name m\u200b", cli.ExitArguments, "correct the value, or create")
	}
	must.OK(t, os.Mkdir("d\u200b", 0o700))
	tl.expect("snapshot restore s.db --data-dir d\u200b", 0)
}
