package embed

import (
	"fmt"
	"io/fs"
	"os"

	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir"
)

// warnOfOpenDir logs a warning if other users can change the data directory, or can reach the files of
// the member in it. Those are in a private directory, unless somebody has opened it. warnOfOpenDir
// ignores directories without fsync, which are those of tests.
func (n *Node) warnOfOpenDir() {
	// On Windows, the mode of a file does not show who has access.
	if n.cfg.UnsafeNoFsync || thisPlatform.system == "windows" {
		return
	}
	open := fs.FileMode(0o022)
	if info, err := os.Stat(datadir.Dir{Root: n.cfg.Dir}.Member()); err == nil && info.Mode()&0o077 != 0 {
		open = 0o077
	}
	if info, err := os.Stat(n.cfg.Dir); err == nil && info.Mode()&open != 0 {
		n.lg.Warn("other users have access to the data directory", zap.String("data-dir", n.cfg.Dir),
			zap.Stringer("mode", info.Mode()), zap.String("next-step", "chmod 700"))
	}
}

// warnOfRoot logs a warning if root runs a member whose files belong to another user, who cannot open the new ones.
// That happens when coordd's image replaces an image of etcd that has chosen the user itself. It is no error, because
// some file systems show the same owner for all files.
func (n *Node) warnOfRoot() {
	info, err := os.Stat(datadir.Dir{Root: n.cfg.Dir}.Member())
	if err != nil || os.Geteuid() != 0 || ownerOf(info) == 0 {
		return
	}
	owner := ownerOf(info)
	n.lg.Warn("this member runs as root, but its data belong to another user, who cannot open the files that it creates",
		zap.String("data-dir", n.cfg.Dir),
		zap.Uint32("owner", owner),
		zap.String("next-step", fmt.Sprintf("stop the member, run chown -R %d on its data and WAL directories, "+
			"and start it as that user (in a pod, set runAsUser)", owner)))
}
