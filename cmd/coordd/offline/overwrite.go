package offline

import (
	"os"
	"path/filepath"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/userfile"
)

// RefuseOverwrite returns an error if writing the file target would replace one of the inputs of a command, a file
// in one of them, or the data of a member. The last may be the member that sends a snapshot.
func RefuseOverwrite(target string, inputs ...string) error {
	if _, err := os.Stat(target); err != nil || IsStream(target) {
		return nil // nothing is replaced, or the write reports the error
	}
	path := userfile.FollowLinks(userfile.CurrentWorkDir().Abs(target))
	if abs, err := filepath.Abs(path); err == nil {
		path = abs // $PWD may lead to a working directory in the mounts of another process
	}
	for _, input := range inputs {
		if SameFile(path, input) || SameFile(filepath.Dir(path), input) {
			return cli.Errorf(cli.ExitArguments, "writing %s would destroy the input %s: name another file", target, input)
		}
	}
	// Backups beside the data file are common, so only the files of the member count.
	d := datadir.Dir{Root: filepath.Dir(filepath.Dir(filepath.Dir(path)))}
	_, noWAL := os.Stat(d.WALDir())
	_, noLock := os.Stat(filepath.Join(d.Member(), layout.Lock))
	if path == d.Data() && (noWAL == nil || noLock == nil) || filepath.Dir(path) == d.WALDir() {
		return cli.Errorf(cli.ExitArguments, "writing %s would destroy the member in %s: name another file", target, d.Root)
	}
	return nil
}

// SameFile reports whether two paths exist and lead to the same file or directory.
func SameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
