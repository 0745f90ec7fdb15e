//go:build unix

package rebuild

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

// makeUnreadable creates a loop of links, below which not even root can tell whether a file exists.
func makeUnreadable(t *testing.T, path string) { must.OK(t, os.Symlink(path, path)) }

func TestUnreadableMarkerIsCarried(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	makeUnreadable(t, d.Member())
	s := newSwap(d, "rebuild", time.Now())
	must.OK(t, os.Mkdir(s.staged.Root, 0o700), s.stage(func(datadir.Dir) error { return nil }))
	must.Get(os.Stat(filepath.Join(s.staged.Member(), layout.NeedsSecret)))(t)
}

// A command that took the swap for finished would begin again, and discard the new files.
func TestUnreadableSwapIsNotMissing(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	makeUnreadable(t, filepath.Join(d.Root, layout.NewMember))
	if resumed, err := resume(d, false); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("got %t, %v", resumed, err)
	}
}

// Every dated name is as unreadable as its directory, so the search for an unused one must not go on.
func TestUnreadableWALDirectoryStopsTheSwap(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), WAL: filepath.Join(t.TempDir(), "wal"), FS: vfs.OS()}
	makeUnreadable(t, d.WAL)
	if err := newSwap(d, "rebuild", time.Now()).run(nil); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("got %v", err)
	}
}
