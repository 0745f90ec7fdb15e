package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// slowDisk notes the steps of a release. The log asks for the free space after each piece that it has freed.
type slowDisk struct {
	vfs.FS
	piece   time.Duration
	syncErr error
	onPiece func()
	steps   []string // nil while the log may be preparing a segment on another goroutine
}

func (d *slowDisk) Remove(name string) error {
	if d.steps != nil && filepath.Base(name) != catalogName {
		d.steps = append(d.steps, "remove")
	}
	return d.FS.Remove(name)
}

func (d *slowDisk) SyncDir(dir string) error {
	if d.steps != nil {
		d.steps = append(d.steps, "sync")
	}
	return d.syncErr
}

func (d *slowDisk) Free(string) (int64, error) {
	if d.steps != nil {
		d.steps = append(d.steps, "piece")
		d.onPiece()
		<-time.After(d.piece)
	}
	return 1 << 40, nil
}

// deletedFiles returns the deleted files of dir that this process has open.
func deletedFiles(t *testing.T, dir string) []string {
	links, err := filepath.Glob("/proc/self/fd/*")
	must.OK(t, err)
	return slices.DeleteFunc(links, func(link string) bool {
		to, _ := os.Readlink(link)
		return !strings.HasPrefix(to, dir) || !strings.HasSuffix(to, "(deleted)")
	})
}

// A segment returns its space in pieces once its removal is durable, and all of it before the release ends.
func TestReleaseFreesInPieces(t *testing.T) {
	testenv.SkipLong(t)
	probe, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	must.OK(t, err)
	defer probe.Close()
	var st unix.Stat_t
	must.OK(t, errors.Join(os.Remove(probe.Name()), unix.Fstat(int(probe.Fd()), &st)))
	if _, err := unix.FcntlInt(probe.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil || st.Nlink != 0 {
		t.Skip("the temporary directory does not tell whether a deleted file is in use:", err)
	}
	for name, x := range map[string]struct {
		held    bool
		piece   time.Duration
		syncErr error
		want    string
	}{
		"segments":                  {false, time.Millisecond, nil, "remove sync piece piece remove sync piece piece"},
		"held segments":             {true, time.Millisecond, nil, "remove sync piece piece remove sync piece piece"},
		"a slow disk":               {false, gentleFor * 2, nil, "remove sync piece remove sync"},
		"held ones on a slow disk":  {true, gentleFor * 2, nil, "remove sync piece remove"},
		"a failed flush":            {false, 0, syscall.EIO, "remove sync"},
		"held ones, a failed flush": {true, 0, syscall.EIO, "remove sync remove sync"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "wal")
			synctest.Test(t, func(t *testing.T) {
				disk := &slowDisk{FS: vfs.OS(), piece: x.piece}
				l, err := Create(disk, dir, Metadata{}, Options{SegmentBytes: minSegmentBytes})
				must.OK(t, err)
				defer l.Close()
				for i, size := range []int{17 << 20, 17 << 20, 1 << 20} { // each gets a segment of its own
					must.OK(t, l.Append(hard(1, 0, uint64(i)), []*raftpb.Entry{entry(uint64(i+1), 1, size)}, true))
				}
				must.OK(t, l.Release(0)) // the first segment, which is empty
				if x.held {
					must.OK(t, l.ReleaseHolding(2, 1))
				}
				synctest.Wait()
				disk.steps, disk.syncErr = []string{}, x.syncErr
				disk.onPiece = func() {
					if x.held && l.HeldBytes() == 0 {
						t.Error("some space is neither held nor free")
					}
				}
				if err := l.Release(2); (err != nil) != (x.syncErr != nil) {
					t.Errorf("the release returns %v", err)
				}
				if got := strings.Join(disk.steps, " "); got != x.want {
					t.Errorf("steps: %s\nwant: %s", got, x.want)
				}
				if open := deletedFiles(t, dir); len(open) > 0 || l.HeldBytes() != 0 {
					t.Errorf("%d deleted files are open, and %d bytes are held", len(open), l.HeldBytes())
				}
			})
		})
	}
}
