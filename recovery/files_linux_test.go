package recovery

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/internal/test/testmount"
	"github.com/coordd/coordd/pkg/vfs"
)

// The disk becomes full at different steps: while the data are copied, changed, or given a WAL.
func TestHeldSegmentsMakeRoomOnFullDisk(t *testing.T) {
	testlong.Skip(t)
	if !testmount.Inside(t) {
		return
	}
	old := stopped(t, founding(t, "m1").Self, 1, put(t, 2, strings.Repeat("v", 1<<20)))
	for _, free := range []int{0, 64 << 10, 512 << 10, 8 << 20} {
		d := datadir.Dir{Root: testmount.Small(t, 160<<20)}
		must.OK(t, os.CopyFS(d.Root, os.DirFS(old.Root)))
		hold(t, d, int(must.Get(vfs.OS().Free(d.Root))(t))-free)
		if _, _, err := (&Recovery{To: d}).Run(t.Context()); err != nil {
			t.Errorf("with %d free bytes: %v", free, err)
		}
		must.OK(t, os.RemoveAll(d.Member()), os.RemoveAll(d.Old()))
	}
}
