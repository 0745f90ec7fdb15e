package backend

import (
	"cmp"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The file that a defragmentation has replaced returns its space in pieces, after its last reader. It stays whole
// if the rename may not be durable.
func TestReplacedFileIsFreedInPieces(t *testing.T) {
	testenv.SkipLong(t)
	probe, err := os.Create(newPath(t))
	must.OK(t, err)
	defer probe.Close()
	if _, err := unix.FcntlInt(probe.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("the temporary directory has no leases:", err)
	}
	for _, fault := range []error{nil, syscall.EIO} {
		var pieces atomic.Int64 // each one is followed by a look at the free space
		var defragmenting atomic.Bool
		b := open(t, newPath(t), Options{
			FreeSpace: func(string) (int64, error) {
				pieces.Add(1)
				return 1 << 40, nil
			},
			CommitBy: func(write func() error) error {
				if defragmenting.Load() {
					return cmp.Or(write(), fault)
				}
				return write()
			},
		})
		for i := range int64(32) {
			b.AppendRow(rev(i+1), false, make([]byte, 1<<20))
		}
		must.OK(t, b.Commit(Position{Index: 1}, true))
		reader, err := b.Snapshot()
		must.OK(t, err)
		defragmenting.Store(true)
		if err := b.Defragment(t.Context(), Sweep{}); !errors.Is(err, fault) {
			t.Fatalf("%v, want %v", err, fault)
		}
		if n, err := reader.WriteTo(io.Discard); err != nil || n != reader.Size() {
			t.Errorf("a snapshot of the old file: %d bytes, %v", n, err)
		}
		pieces.Store(0)
		must.OK(t, reader.Close())
		<-b.Replaced()
		if n := pieces.Load(); fault == nil && n < 4 || fault != nil && n > 0 {
			t.Errorf("%d pieces after %v", n, fault)
		}
	}
}
