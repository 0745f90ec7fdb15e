package server

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
)

// A member that does not know of its damage finds it while it sends its file, and never completes the transfer. After
// that it begins none.
func TestDamagedFileIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run().withAccounts()
		n, request := c.leader(), &peerpb.DataRequest{Damaged: true}
		c.flip(t, c.index(n), "a")
		file := must.Get(n.newDataSource().Open(t.Context(), request))(t)
		if sent, err := file.Data.WriteTo(io.Discard); !errors.Is(err, backend.ErrChanged) || sent >= file.Size {
			t.Errorf("sent %d of %d bytes: %v", sent, file.Size, err)
		}
		must.OK(t, file.Close())
		if file, err := n.newDataSource().Open(t.Context(), request); err == nil {
			t.Error("begins to send a file that it knows to be damaged", file.Close())
		}
	})
}
