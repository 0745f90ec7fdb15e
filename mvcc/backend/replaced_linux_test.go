package backend

import (
	"io"
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// The file that a defragmentation has replaced returns its space in pieces, after its last reader.
func TestReplacedFileIsFreedInPieces(t *testing.T) {
	probe, err := os.Create(newPath(t))
	must(t, err)
	defer probe.Close()
	if _, err := unix.FcntlInt(probe.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("the temporary directory has no leases:", err)
	}
	var pieces atomic.Int64 // each one is followed by a look at the free space
	b := open(t, newPath(t), Options{NoSync: true, FreeSpace: func(string) (int64, error) {
		pieces.Add(1)
		return 1 << 40, nil
	}})
	for i := range int64(32) {
		b.AppendRow(rev(i+1), false, make([]byte, 1<<20))
	}
	must(t, b.Commit(Position{Index: 1}, true))
	reader, err := b.Snapshot()
	must(t, err)
	must(t, b.Defragment(t.Context()))
	if n, err := reader.WriteTo(io.Discard); err != nil || n != reader.Size() {
		t.Errorf("a snapshot of the old file: %d bytes, %v", n, err)
	}
	pieces.Store(0)
	must(t, reader.Close())
	<-b.Replaced()
	if pieces.Load() < 4 {
		t.Errorf("%d pieces", pieces.Load())
	}
}
