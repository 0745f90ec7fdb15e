package server

import (
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
)

// The leader sends its data to a diverged member only after a majority has agreed with its changes and with all of its
// rows. A window that agrees proves nothing about earlier rows.
func TestRepairNeedsComparedRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1).run().nodes[0]
		put(t, n, "k", "1")
		s := n.newDataSource()
		for _, test := range []struct {
			agreed, proven uint64
			want           codes.Code
		}{{2, 1, codes.Unavailable}, {1, 2, codes.Unavailable}, {2, 2, codes.OK}} {
			s.Agreed = func() uint64 { return test.agreed }
			s.Proven = func() uint64 { return test.proven }
			file, err := s.Open(t.Context(), &peerpb.DataRequest{Applied: 1, Agreed: 2})
			if status.Code(err) != test.want {
				t.Errorf("%+v: %v", test, err)
			}
			if err == nil {
				if err := file.Close(); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
