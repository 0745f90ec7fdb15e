//go:build unix

package rebuild

import (
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// The clock may be behind when the member starts, so its data must be above the replaced cluster already.
func TestUndoStoresTheRevisionOfTheReplacedCluster(t *testing.T) {
	d := rebuiltToOneWrite(t)
	putEmbedded(t, d)
	before := must.Get(readDirectory(t.Context(), d))(t)
	before.close()
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Undo: true}))(t)
	after := must.Get(readDirectory(t.Context(), d))(t)
	after.close()
	if after.Revision < before.Revision {
		t.Errorf("the revision has fallen from %d to %d", before.Revision, after.Revision)
	}
}
