package restored

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

// A later release may store a seed of a kind that this one does not know. It must not count as no seed.
func TestUnknownSeedIsRefused(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, vfs.WriteState(vfs.OS(), filepath.Join(dir, layout.Seed), Replicas{}))
	if seed, err := ReadSeed(vfs.OS(), dir); err == nil {
		t.Errorf("got %+v", seed)
	}
}
